//! Following who is in a topic: a subscription of its `$members` topic, folded.

use fanfare_core::message::EventName;
use fanfare_protocol::json::Reason;
use fanfare_protocol::presence::ReceivedMembers;

use super::member::Member;
use super::roster::{Change, Roster};
use crate::error::Error;
use crate::item::{Delivery, Item};
use crate::subscription::Subscription;

/// Who is in a topic, as of the last call of [`next`](Self::next). Dropping it ends it.
pub struct Members {
    subscription: Subscription,
    roster: Roster,
}

impl Members {
    /// Reads what happened before the subscription began, which is no news.
    pub(crate) async fn open(subscription: Subscription) -> Result<Self, Error> {
        let mut head = subscription.head();
        let mut members = Self {
            subscription,
            roster: Roster::default(),
        };
        loop {
            match members.subscription.next().await? {
                Item::Message(message) => {
                    members.fold(&message)?;
                    if message.position >= head {
                        return Ok(members);
                    }
                }
                // The head of the beginning may never come.
                Item::Gap(gap) if gap.reason == Reason::PositionAhead => head = gap.to,
                Item::Gap(_) => {}
            }
        }
    }

    /// Waits for the next change, through every outage: an error says that nothing more will come, and why. Safe to
    /// cancel.
    pub async fn next(&mut self) -> Result<Change, Error> {
        loop {
            // A list follows every gap.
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
            // Of a newer node.
            Some(_) | None => return Ok(None),
        };
        let said = ReceivedMembers::read(message.bytes()).map_err(|why| message.invalid(&why))?;
        Ok(self.roster.fold(is_list, said))
    }

    /// The members, in the order of their ids.
    pub fn here(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.roster.here.values()
    }

    /// The member with this id, if it is among them.
    pub fn get(&self, id: &str) -> Option<&Member> {
        self.roster.here.get(id)
    }

    /// Members and guests. While the list is settling it is the last count known, if there is one.
    pub fn count(&self) -> Option<u64> {
        self.roster.counts.map(|counts| counts.count)
    }

    /// How many of [`count`](Self::count) are guests.
    pub fn guests(&self) -> Option<u64> {
        self.roster.counts.map(|counts| counts.guests)
    }

    /// A new leader is collecting the members, for at most 15 s. Meanwhile nobody leaves.
    pub fn is_settling(&self) -> bool {
        self.roster.settling
    }

    /// There are too many: [`here`](Self::here) is a sample, and no change says who joined or left.
    pub fn is_partial(&self) -> bool {
        self.roster.partial
    }
}
