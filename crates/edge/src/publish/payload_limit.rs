//! The limits on payloads. The cluster has one size limit, which the rule `max_payload` raises for a
//! pattern. Rules are matched only for payloads above the cluster's limit, which are rare.

use fanfare_core::code::Code;
use fanfare_core::grant::Grants;
use fanfare_core::limit::{LARGE_FRAME, PAYLOAD};
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::View;
use fanfare_rpc::push;

use super::{Publisher, Shared};

/// The largest sizes that one client may send, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeLimits {
    /// The limit of the most generous topic that it may publish to.
    pub payload: u64,
    /// The limit of a WebSocket message or a line of a batch.
    pub frame: usize,
}

impl Publisher {
    /// Returns the cluster's payload limit in bytes, or the default while this node has no view.
    pub fn payload_limit(&self) -> u64 {
        cluster_limit(&self.shared.deps.view.borrow())
    }

    /// Returns the limit against which a payload of `size` bytes for `topic` is checked.
    pub fn payload_limit_for(&self, topic: &TopicName, size: u64) -> u64 {
        limit_for(&self.shared.deps.view.borrow(), topic, size)
    }

    /// Returns the limits of a client. `frame` is the limit of those that may publish no large
    /// payloads, so that they cannot make a node buffer more.
    pub fn size_limits(&self, grants: &Grants, frame: usize) -> SizeLimits {
        let view = self.shared.deps.view.borrow();
        let payload = cluster_limit(&view);
        let largest = view
            .rules
            .largest_payload(|pattern| grants.may_publish_within(pattern));
        match largest.filter(|largest| *largest > payload) {
            Some(payload) => SizeLimits {
                payload,
                frame: frame.max(LARGE_FRAME),
            },
            None => SizeLimits { payload, frame },
        }
    }
}

impl Shared {
    /// Refuses a payload that is too large, or whose notification could not be pushed.
    pub(super) fn check_payload(&self, topic: &TopicName, payload: &[u8]) -> Result<(), Refusal> {
        let refuse = |code, why: String| Refusal::for_publish(code, why).topic(topic.clone());
        let (view, size) = (self.deps.view.borrow(), payload.len() as u64);
        let (limit, push_after) = (limit_for(&view, topic, size), view.rules.push_after(topic));
        drop(view);
        if size > limit {
            let why = format!("a payload can have at most {limit} bytes");
            return Err(refuse(Code::PayloadTooLarge, why));
        }
        if push_after.is_some() {
            push::parse(payload).map_err(|why| refuse(Code::InvalidPayload, why))?;
        }
        Ok(())
    }
}

fn limit_for(view: &View, topic: &TopicName, size: u64) -> u64 {
    let limit = cluster_limit(view);
    match size > limit {
        true => view.rules.max_payload(topic).unwrap_or(limit),
        false => limit,
    }
}

fn cluster_limit(view: &View) -> u64 {
    match view.is_bootstrapped() {
        true => view.payload_limit,
        false => PAYLOAD as u64,
    }
}
