//! Decodes arbitrary bytes as messages between nodes, for `cargo fuzz`.

use fanfare_core::link::{EdgeMessage, LeaderMessage, PublishReply};
use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, SingleEvent};
use prost::Message as _;

use crate::convert::content::MetaCache;
use crate::convert::{Malformed, link, membership};
use crate::members::{Adopt, Heartbeat, NodeInfo};
use crate::pb::peer as pb;

/// Decodes the bytes as each kind of message that a node can receive.
///
/// # Panics
///
/// Panics if a decoded value does not survive a round trip.
pub fn read(bytes: &[u8]) {
    if let Ok(raw) = pb::Draft::decode(bytes)
        && let Ok(request) = link::request(raw, &mut MetaCache::default())
    {
        let again = link::request(link::request_to_pb(&request), &mut MetaCache::default());
        assert_eq!(again.as_ref(), Ok(&request));
    }
    same::<pb::EdgeWord, EdgeMessage>(bytes);
    same::<pb::LeaderWord, LeaderMessage>(bytes);
    same::<pb::FollowUpdate, FollowUpdate>(bytes);
    same::<pb::FollowedEvent, Followed>(bytes);
    same::<pb::PatternEvent, SingleEvent>(bytes);
    same::<pb::MatchRequest, MatchRequest>(bytes);
    same::<pb::Verdict, PublishReply>(bytes);
    same::<pb::Beat, Heartbeat>(bytes);
    same::<pb::Card, NodeInfo>(bytes);
    if let Ok(raw) = pb::AdoptRequest::decode(bytes) {
        drop(Adopt::try_from(raw));
    }
    if let Ok(raw) = pb::ProposeRequest::decode(bytes) {
        drop(membership::propose(raw));
    }
}

fn same<Raw, Value>(bytes: &[u8])
where
    Raw: prost::Message + Default + From<Value>,
    Value: TryFrom<Raw, Error = Malformed> + Clone + PartialEq + std::fmt::Debug,
{
    if let Ok(value) = Raw::decode(bytes)
        .map_err(drop)
        .and_then(|raw| Value::try_from(raw).map_err(drop))
    {
        assert_eq!(Value::try_from(Raw::from(value.clone())), Ok(value));
    }
}
