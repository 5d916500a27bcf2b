//! Lets long polls at the same position share one wait.
//!
//! The first poll follows the topics, and the others take the messages that it finds. After
//! anything else, such as a gap, a refusal or the end of its wait, each of them continues alone.

use std::sync::{Arc, Weak};

use fanfare_core::gap::{Answer, Item};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::FetchResult;
use crate::session::attach::Attached;
use crate::session::sink::Source;

/// The number of waits that can be joined. A new wait replaces an older one in its slot, and the
/// older one continues with the polls that it already has.
const SLOTS: usize = 64;

/// The waits that can be joined, by a hash of their topics.
pub(crate) struct Waits([Mutex<Weak<Wait>>; SLOTS]);

impl Default for Waits {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Mutex::default()))
    }
}

/// A wait that other polls can join.
pub(crate) struct Wait {
    heads: Vec<(TopicName, Position)>,
    limit: usize,
    found: SetOnce<Option<Arc<FetchResult>>>,
}

/// How a poll relates to others.
pub(crate) enum Role {
    /// The poll does not need to wait, or its position cannot be shared.
    Alone,
    First(First),
    Joins(Arc<Wait>),
}

/// Held by the poll that follows the topics. Dropping it wakes the others, however that poll ends.
pub(crate) struct First(Arc<Wait>);

impl Waits {
    /// Joins or starts a wait for a poll of at most `limit` items.
    pub(crate) fn role(&self, attached: &[Attached], limit: usize) -> Role {
        if attached.is_empty() || !attached.iter().all(is_up_to_date) {
            return Role::Alone;
        }
        let is_same = |wait: &Arc<Wait>| {
            let theirs = wait.heads.iter().map(|(topic, head)| (topic, *head));
            let ours = attached.iter().map(|it| (&it.topic, it.resumed.head));
            wait.limit == limit && !wait.found.initialized() && theirs.eq(ours)
        };
        let hash = attached
            .iter()
            .fold(limit as u64, |hash, it| hash ^ it.topic.hash64());
        let slot = usize::try_from(hash % SLOTS as u64).unwrap_or(0);
        let mut slot = self.0[slot].lock();
        if let Some(wait) = slot.upgrade().filter(is_same) {
            return Role::Joins(wait);
        }
        let head = |it: &Attached| (it.topic.clone(), it.resumed.head);
        let wait = Arc::new(Wait {
            heads: attached.iter().map(head).collect(),
            limit,
            found: SetOnce::new(),
        });
        *slot = Arc::downgrade(&wait);
        Role::First(First(wait))
    }
}

/// Returns true if a poll is at the head of a topic, and has the current rules of its relay.
fn is_up_to_date(attached: &Attached) -> bool {
    let Attached {
        source, resumed, ..
    } = attached;
    resumed.answer == Answer::Recovered(resumed.head)
        && matches!(source, Source::Relay(relay) if relay.policy() == Some(resumed.policy))
}

/// Prepares a poll that had joined to continue alone. It has missed any change of rules meanwhile.
pub(crate) fn part(attached: &mut [Attached]) {
    for Attached {
        source, resumed, ..
    } in attached
    {
        if let Source::Relay(relay) = source {
            resumed.policy = relay.rules();
        }
    }
}

impl Wait {
    /// Waits for the first poll's result. Returns `None` if that poll has ended without messages.
    pub(crate) async fn first_result(&self) -> Option<Arc<FetchResult>> {
        self.found.wait().await.clone()
    }
}

impl First {
    pub(crate) fn share(self, found: &Arc<FetchResult>) {
        let is_message = |(item, _): &(Item, _)| matches!(item, Item::Message(..));
        if !found.items.is_empty() && found.items.iter().all(is_message) {
            self.0.found.set(Some(Arc::clone(found))).ok();
        }
    }
}

impl Drop for First {
    fn drop(&mut self) {
        self.0.found.set(None).ok();
    }
}
