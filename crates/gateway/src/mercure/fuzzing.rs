//! Passes arbitrary bytes to every decoder of the dialect.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::message::Content;
use fanfare_core::position::Position;
use serde_json::Map;

use super::api::Resource;
use super::claims::{Action, Scope};
use super::query::{Query, start_of};
use super::selector::{Budget, Kind, Registry, Selection, Selector, Topic};
use super::update::{META, Update};
use super::{Config, Version, events, publish};

/// Reads `data` as a query, a form, a stored update, claims, a path, and a selector that is followed
/// by one topic on each line.
pub fn fuzz(data: &[u8]) {
    let config = Config {
        issuer: "app".into(),
        audience: "hub".into(),
        ..Config::default()
    };
    let (registry, text) = (
        Registry::new(config.base_url()),
        String::from_utf8_lossy(data),
    );
    let topics = Vec::from_iter(text.lines().map(Topic::new));
    if let Ok(query) = Query::parse(data) {
        check_selectors(&query.selectors, &topics, &registry);
        query.last_event_id.as_deref().and_then(start_of);
    }
    for kind in [Kind::Template, Kind::UrlPattern] {
        if let Some((first, rest)) = topics.split_first()
            && let Ok(selector) = Selector::new(kind, &first.text)
        {
            check_selectors(&[selector], rest, &registry);
        }
    }
    for (version, typ) in [(Version::V0, "JWT"), (Version::V1, "at+jwt")] {
        if let Ok(update) = Update::from_form(data, version) {
            check_update(&update);
            assert!(publish::authorize(&update, &Scope::ANONYMOUS, &registry.base).is_err());
        }
        if let Some(resource) = Resource::parse(&text, version) {
            assert!(resource.path().bytes().all(|byte| byte.is_ascii_graphic()));
        }
        let header = Map::from_iter([("typ".into(), typ.into())]);
        if let Ok(claims) = serde_json::from_slice(data)
            && let Ok(scope) = Scope::read(&header, &claims, Action::Subscribe, &config, &registry)
        {
            let topic = Topic::new("/a/1");
            assert_eq!(scope.allows(&topic), scope.selection().matches(&topic));
        }
    }
    let stored = Content {
        payload: Bytes::copy_from_slice(data),
        meta: META.clone(),
    };
    if let Some(update) = Update::decode(&stored) {
        check_update(&update);
    }
}

/// The index must find exactly what a direct comparison finds.
fn check_selectors(selectors: &[Selector], topics: &[Topic], registry: &Arc<Registry>) {
    if let Ok(selection) = Selection::compile(selectors, registry, &mut Budget::default()) {
        let indexed = selection.matches_any(topics, Some(&registry.evaluate(topics)));
        assert_eq!(indexed, selection.matches_any(topics, None));
    }
}

/// An update must survive storage, and be exactly one event with one id.
fn check_update(update: &Update<'_>) {
    if let Ok(content) = update.encode(fanfare_core::limit::PAYLOAD) {
        assert_eq!(Update::decode(&content).as_ref(), Some(update));
    }
    let mut event = Vec::new();
    events::put_update(&mut event, update, Position::new(7, 1));
    let event = String::from_utf8_lossy(&event);
    assert!(!event.contains('\r'));
    assert_eq!(event.find("\n\n"), Some(event.len() - 2));
    assert_eq!(
        event.lines().filter(|line| line.starts_with("id:")).count(),
        1
    );
}

#[cfg(test)]
mod tests;
