//! Watches the members of a topic, through a subscription to its `$members` topic.

use fanfare_protocol::json::Reason;
use fanfare_protocol::presence::ReceivedMembers;
use fanfare_types::message::EventName;

use super::member::Member;
use super::member_list::{Change, MemberList};
use crate::error::Error;
use crate::item::{Delivery, Item};
use crate::subscription::Subscription;

/// The members of a topic, as of the last call of [`next`](Self::next). Dropping it unsubscribes.
pub struct Members {
    subscription: Subscription,
    known: MemberList,
}

impl Members {
    /// Reads the backlog, which builds the list without being reported as changes.
    pub(crate) async fn open(subscription: Subscription) -> Result<Self, Error> {
        let mut head = subscription.head();
        let mut members = Self {
            subscription,
            known: MemberList::default(),
        };
        loop {
            match members.subscription.next().await? {
                Item::Message(message) => {
                    members.fold(&message)?;
                    if message.position >= head {
                        return Ok(members);
                    }
                }
                // The head that the subscription began with may never arrive.
                Item::Gap(gap) if gap.reason == Reason::PositionAhead => head = gap.to,
                Item::Gap(_) => {}
            }
        }
    }

    /// Waits for the next change. It waits through outages, so an error is final. Cancel safe.
    pub async fn next(&mut self) -> Result<Change, Error> {
        loop {
            // Gaps can be skipped, because a full list follows each one.
            if let Item::Message(message) = self.subscription.next().await?
                && let Some(change) = self.fold(&message)?
            {
                return Ok(change);
            }
        }
    }

    fn fold(&mut self, message: &Delivery) -> Result<Option<Change>, Error> {
        let is_list = match message.event() {
            Some(EventName::MEMBERS) => true,
            Some(EventName::CHANGE) => false,
            // This event is from a newer node.
            Some(_) | None => return Ok(None),
        };
        let received =
            ReceivedMembers::read(message.bytes()).map_err(|why| message.invalid(&why))?;
        Ok(self.known.fold(is_list, received))
    }

    /// Returns the members, sorted by id.
    pub fn here(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.known.here.values()
    }

    /// Returns the member with this id, if it is in the list.
    pub fn get(&self, id: &str) -> Option<&Member> {
        self.known.here.get(id)
    }

    /// Returns the number of members and guests. While the list is settling, this is the last known
    /// count, if any.
    pub fn count(&self) -> Option<u64> {
        self.known.counts.map(|counts| counts.count)
    }

    /// Returns how many of [`count`](Self::count) are guests.
    pub fn guests(&self) -> Option<u64> {
        self.known.counts.map(|counts| counts.guests)
    }

    /// Returns whether a new leader is still collecting the members, which takes at most 15 s. No
    /// member leaves during that time.
    pub fn is_settling(&self) -> bool {
        self.known.settling
    }

    /// Returns whether the topic has too many members to list. [`here`](Self::here) is then a
    /// sample, and changes do not report who joined or left.
    pub fn is_partial(&self) -> bool {
        self.known.partial
    }
}
