//! Runs every decoder on arbitrary bytes, and checks that accepted input survives a round trip.

use super::api::events;
use super::api::signature::Query;
use super::channel::Channel;
use super::decode::{self, Request};
use super::event::Event;
use crate::origin_list::OriginList;

const APP_ID: &str = "7";

/// The entry point of the fuzz target.
pub fn fuzz(data: &[u8]) {
    if let Ok(Request::Subscribe(request)) = Request::decode(data) {
        check_channel(&request.channel);
        request.resume().ok();
        check_signed_data(request.channel_data().unwrap_or_default());
    }
    let bodies = [
        events::decode(APP_ID, data),
        events::decode_batch(APP_ID, data),
    ];
    for trigger in bodies.into_iter().flatten().flatten() {
        check_channel(&trigger.channel.name());
        let event = Event::of(&trigger.content).expect("an accepted event is delivered");
        assert_eq!(event.into_content().as_ref(), Ok(&trigger.content));
    }
    let text = String::from_utf8_lossy(data);
    check_channel(&text);
    check_signed_data(&text);
    let query = Query::parse(&text);
    assert!(!query.signed_forms().is_empty());
    query.signature("key", 1_000).ok();
    query.verify_body(data).ok();
    if OriginList::new(&["*.app.example".to_owned()]).contains(&text) {
        assert!(text.to_ascii_lowercase().contains(".app.example"));
    }
}

fn check_channel(name: &str) {
    if let Ok(channel) = Channel::parse(APP_ID, name) {
        assert_eq!(channel.name(), name);
        assert!(channel.topic().as_str().starts_with("pusher.7."));
    }
}

fn check_signed_data(json: &str) {
    if let Some(data) = decode::member(json).ok().and_then(|member| member.data) {
        assert!(fanfare_protocol::json::is_json(data.as_str().as_bytes()));
    }
    if let Ok(user) = decode::user_data(json) {
        check_channel(&format!("#server-to-user-{}", user.id));
    }
}

#[cfg(test)]
mod tests;
