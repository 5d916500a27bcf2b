//! Deletes a member's presence events, after the hooks have received its last `$left`.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_client::{Code, HookRow, Position, Received, TopicName};
use fanfare_core::message::EventName;
use serde_json::{Value, json};

use crate::ask::count;
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal};
use crate::message::Search;
use crate::missing::MissingShards;
use crate::output;
use crate::scan::{self, Page, Topics};

/// This covers the default `stay` of a poll, and the failure of a node.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a hook that is behind can delay the erasure.
const HOOK_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_PER_DELETE: usize = 1_000;

/// The events of the member in one room.
#[derive(Default)]
struct Visits {
    positions: Vec<Position>,
    is_present: bool,
}

/// The key is the topic with the room's events.
type Rooms = BTreeMap<TopicName, Visits>;

pub async fn erase(client: &RetryingAdmin, member: &str, is_json: bool) -> Result<(), Failure> {
    let began = client.clock.now();
    let (mut rooms, missing) = find(client, member, "$events.>").await?;
    let mut remaining = Vec::new();
    if !rooms.is_empty() {
        remaining = await_departures(client, member, &mut rooms).await?;
        await_hooks(client, &rooms).await?;
    }
    let mut deleted = 0;
    for (topic, visits) in &rooms {
        for positions in visits.positions.chunks(MAX_PER_DELETE) {
            let call =
                client.call(async |admin| admin.delete_messages(topic, positions, false).await);
            match call.await {
                Err(error) if !is_refusal(&error, Code::TopicNotFound) => return Err(error.into()),
                Ok(_) | Err(_) => deleted += positions.len() as u64,
            }
        }
    }
    let search = Search {
        client,
        pattern: crate::topic::pattern("$events.>")?,
        author: member,
    };
    search.log(began).await?;
    let json = json!({ "subject": member, "presence_events": deleted });
    output::result(
        is_json,
        missing.mark(json),
        format!("deleted {}", count(deleted, "presence event")),
    )?;
    match remaining.first().and_then(TopicName::events_room) {
        None => missing.require_none("presence events may be left"),
        Some(room) => Err(Failure::Unsuccessful(format!(
            "{member} has not left {room}: make sure that they get no new token, and run this again"
        ))),
    }
}

async fn find(
    client: &RetryingAdmin,
    member: &str,
    pattern: &str,
) -> Result<(Rooms, MissingShards), Failure> {
    let (pattern, mut rooms) = (crate::topic::pattern(pattern)?, Rooms::new());
    let mut topics = Topics::new(client, Some(&pattern))
        .with_events()
        .without_missing(&MissingShards::default());
    while let Some(rows) = topics.next_page().await? {
        let visit = async |page: Page<'_>| {
            for item in &page.items {
                if let Received::Message(received) = item
                    && let content = &received.message.content
                    && serde_json::from_slice(&content.payload)
                        .is_ok_and(|data: Value| data["member"] == member)
                {
                    let visits = rooms.entry(page.row.info.name.clone()).or_default();
                    visits.positions.push(received.message.position);
                    let event = content.meta.event.as_ref().map(EventName::as_str);
                    visits.is_present = event == Some(EventName::JOINED);
                }
            }
            Ok(())
        };
        scan::for_each_page(client, &rows, visit).await?;
    }
    Ok((rooms, topics.missing()))
}

fn receives(hook: &HookRow, events: &TopicName) -> bool {
    let room = events.events_room();
    room.is_some_and(|room| hook.presence.iter().any(|pattern| pattern.matches(&room)))
}

/// Adds the member's last `$left` to each room. Returns the rooms in which it did not come in time.
async fn await_departures(
    client: &RetryingAdmin,
    member: &str,
    rooms: &mut Rooms,
) -> Result<Vec<TopicName>, Failure> {
    let hooks = client.call(async |admin| admin.hooks().await).await?.hooks;
    let (end, mut remaining) = (client.clock.now() + LEAVE_TIMEOUT, Vec::new());
    for (topic, visits) in rooms {
        // A room without a hook gets no more events.
        if !visits.is_present || !hooks.iter().any(|hook| receives(hook, topic)) {
            continue;
        }
        output::note(&format!("waiting for the `$left` in {topic}"));
        loop {
            let (mut found, _) = find(client, member, topic.as_str()).await?;
            *visits = found.remove(topic).unwrap_or_default();
            if !visits.is_present || client.clock.now() >= end {
                break;
            }
            client.clock.sleep(POLL_INTERVAL).await;
        }
        if visits.is_present {
            // The last `$joined` is kept, so that the next run waits again.
            visits.positions.pop();
            remaining.push(topic.clone());
        }
    }
    Ok(remaining)
}

/// Waits until the hooks of the rooms have received all that was written before this call.
async fn await_hooks(client: &RetryingAdmin, rooms: &Rooms) -> Result<(), Failure> {
    let start = client.clock.now();
    loop {
        let waited = client.clock.now().saturating_sub(start);
        let mut list = client.call(async |admin| admin.hooks().await).await?;
        list.hooks.retain(|hook| {
            let is_behind = hook.lag > 0 && Duration::from_millis(hook.oldest_ms) >= waited;
            (is_behind || !list.missing_shards.is_empty())
                && rooms.keys().any(|topic| receives(hook, topic))
        });
        if list.hooks.is_empty() || waited >= HOOK_TIMEOUT {
            for HookRow { name, .. } in list.hooks {
                output::note(&format!(
                    "the hook {name} is behind, and gets gaps for deleted events"
                ));
            }
            return Ok(());
        }
        client.clock.sleep(POLL_INTERVAL).await;
    }
}
