//! The presence methods of [`Client`].

use std::fmt;

use super::{Client, parse_topic};
use crate::error::Error;
use crate::presence::{Join, Members, Who, members_of};

impl Client {
    /// Joins a topic. Awaiting the result waits until a node has registered the member, which stays
    /// in the topic for as long as the [`Visit`](crate::Visit) lives. Each visit has its own
    /// connection.
    pub fn join(&self, topic: impl fmt::Display) -> Join {
        let transports = self.0.settings.transports.clone();
        Join::new(
            self.requester(),
            transports,
            self.signals(),
            parse_topic(topic),
        )
    }

    /// Watches the members of a topic without joining it. Returns once the current list is known.
    pub async fn members(&self, topic: impl fmt::Display) -> Result<Members, Error> {
        let members = members_of(&parse_topic(topic)?)?;
        Members::open(self.subscribe(members).await?).await
    }

    /// Queries the members of a topic once, by default the first 100 members and the counts.
    pub fn who(&self, topic: impl fmt::Display) -> Who {
        Who::new(self.requester(), parse_topic(topic))
    }
}
