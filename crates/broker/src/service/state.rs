//! Serves the values of a topic at the shard's leader (S1).

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::gap::Since;
use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::shard::Unreadable;
use fanfare_core::state::{State, StateRequest};

use super::{confirmed_leader, head_too_low, not_found, unreadable};
use crate::archive::Fault;
use crate::shared::Shared;

pub(super) async fn read(
    shared: Arc<Shared>,
    shard: ShardId,
    request: StateRequest,
) -> Result<State, ReadError> {
    let topic = &request.topic;
    if topic.is_members() {
        return Err(ephemeral(topic));
    }
    let lead = confirmed_leader(&shared.directory, shard).await?.lead;
    let failed = |fault: Fault| unreadable(&lead, &fault);
    let (resumed, read) = {
        let shard = lead.replica.read_with(topic).await.map_err(failed)?;
        // As for a poll, the older head of an absent topic would never reach a `min_position`.
        let is_cacheable = request.min_position.is_none();
        let resumed = shard.resume_from(topic, Since::Latest, is_cacheable, lead.term);
        (resumed, lead.replica.begin_values(&shard, &request))
    };
    let resumed = resumed.map_err(|why| match why {
        Unreadable::Ephemeral => ephemeral(topic),
        Unreadable::TopicNotFound => not_found(topic),
        Unreadable::NotBegun | Unreadable::NotLoaded | Unreadable::OnDisk => {
            ReadError::Reroute(lead.redirect())
        }
    })?;
    if request.min_position.is_some_and(|min| resumed.head < min) {
        return Err(head_too_low(topic));
    }
    let values = lead.replica.read_values(read).await.map_err(failed)?;
    Ok(State { resumed, values })
}

fn ephemeral(topic: &TopicName) -> ReadError {
    let why = "the topic is ephemeral, and only a durable topic has a state";
    let refusal = Refusal::new(Code::InvalidArgument, why).field("topic");
    ReadError::Refused(refusal.topic(topic.clone()))
}
