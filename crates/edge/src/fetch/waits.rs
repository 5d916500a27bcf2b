//! Long polls that wait at the same place wait together: the first one follows the topics, and the others take the messages
//! that it finds. In all other cases, such as a gap, a refusal or the end of its wait, each goes on alone.

use std::sync::{Arc, Weak};

use fanfare_core::gap::{Answer, Item};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::FetchResult;
use crate::session::attach::Attached;
use crate::session::sink::Source;

/// Waits that can be joined. A new one takes the slot of an older one, which goes on with those whom it has.
const SLOTS: usize = 64;

/// See the module.
pub(crate) struct Waits([Mutex<Weak<Wait>>; SLOTS]);

impl Default for Waits {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Mutex::default()))
    }
}

/// The wait of a first poll.
pub(crate) struct Wait {
    heads: Vec<(TopicName, Position)>,
    limit: usize,
    found: SetOnce<Option<Arc<FetchResult>>>,
}

/// What a poll does about the others.
pub(crate) enum Role {
    /// It need not wait, or not at a place that another can have.
    Alone,
    First(First),
    Joins(Arc<Wait>),
}

/// Held by the poll that follows the topics. However that ends, the others hear of it.
pub(crate) struct First(Arc<Wait>);

impl Waits {
    /// Of a poll for at most `limit` items.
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

/// True if a poll is at the head of a topic, and has the rules that its relay has and keeps up to date.
fn is_up_to_date(attached: &Attached) -> bool {
    let Attached {
        source, resumed, ..
    } = attached;
    resumed.answer == Answer::Recovered(resumed.head)
        && matches!(source, Source::Relay(relay) if relay.policy() == Some(resumed.policy))
}

/// A poll that has joined goes on alone. Its relays have told it of no change of rules.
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
    /// What the first poll has found. `None`: it has ended without messages.
    pub(crate) async fn found(&self) -> Option<Arc<FetchResult>> {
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
