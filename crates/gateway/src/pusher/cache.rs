//! Finds the last retained event of a cache channel.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::message::Message;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::RuleLayer;
use fanfare_core::seek::Before;
use fanfare_edge::Edge;
use fanfare_edge::auth::Principal;
use fanfare_edge::fetch::BackwardRequest;

use super::channel::Channel;
use super::event::Event;

/// The last message is nearly always an event. The later pages get past notices of deletions.
const PAGE_SIZES: [usize; 3] = [1, 16, 1_000];

pub(super) async fn last_event(
    edge: &Edge,
    principal: &Principal,
    channel: &Channel,
    mut before: Before,
) -> Result<Option<Arc<Message>>, Refusal> {
    for limit in PAGE_SIZES {
        let request = BackwardRequest {
            topic: channel.topic().clone(),
            before,
            limit,
            min_position: None,
            exact: false,
        };
        let page = edge.fetch_backward(principal, &request).await?.page;
        let found = page
            .messages
            .into_iter()
            .find(|one| Event::of(&one.content).is_some());
        if found.is_some() || !page.more {
            return Ok(found);
        }
        before = Before::Position(page.before);
    }
    Ok(None)
}

/// Estimates how much longer a message is retained, from the rules of the topic's pattern.
pub(super) fn time_to_live(edge: &Edge, channel: &Channel, message: &Message) -> Duration {
    let (deps, topic) = (edge.deps(), channel.topic());
    let rules = &deps.view.borrow().rules;
    let retain_age = rules.resolve(topic, &RuleLayer::default()).retain_age;
    if rules.retain_last(topic) > 0 {
        return retain_age;
    }
    let age_ms = deps.clock.wall_ms().saturating_sub(message.wall_ms);
    retain_age.saturating_sub(Duration::from_millis(age_ms))
}
