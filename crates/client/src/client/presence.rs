//! What a [`Client`] has for presence.

use std::fmt;

use super::{Client, read};
use crate::error::Error;
use crate::presence::{Join, Members, Who, members_of};

impl Client {
    /// Joins a topic. Awaiting it waits until a node has the member, which stays as long as its
    /// [`Visit`](crate::Visit) does. Each visit has a connection of its own.
    pub fn join(&self, topic: impl fmt::Display) -> Join {
        let transports = self.0.reach.transports.clone();
        Join::new(self.way(), transports, self.word(), read(topic))
    }

    /// Follows who is in a topic, without joining it. It returns once it knows who is here.
    pub async fn members(&self, topic: impl fmt::Display) -> Result<Members, Error> {
        let members = members_of(&read(topic)?)?;
        Members::open(self.subscribe(members).await?).await
    }

    /// Asks once who is in a topic: the first 100 members and the counts, if nothing else is said.
    pub fn who(&self, topic: impl fmt::Display) -> Who {
        Who::new(self.way(), read(topic))
    }
}
