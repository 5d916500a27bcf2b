//! The methods of [`Client`] that delete messages and topics.

use std::fmt;

use fanfare_types::position::Position;

use super::{Client, parse_topic};
use crate::delete::{DeleteMessage, delete_topic, trim};
use crate::error::Error;

impl Client {
    /// Deletes one message of a durable topic. Later readers get a gap in its place. It is not an
    /// error if the message is already gone, so the call can be repeated after any failure.
    ///
    /// This needs the grant `delete` for the topic, or `admin`.
    pub fn delete_message(&self, topic: impl fmt::Display, position: Position) -> DeleteMessage {
        DeleteMessage::new(self.requester(), parse_topic(topic), position)
    }

    /// Deletes all messages of a durable topic up to and including a position. Readers that are behind
    /// get one gap `trimmed`. The topic's head, values and end stay, and the call can be repeated.
    ///
    /// This needs the grant `delete` for the topic, or `admin`.
    pub async fn trim(&self, topic: impl fmt::Display, through: Position) -> Result<(), Error> {
        trim(&self.requester(), parse_topic(topic)?, through).await
    }

    /// Deletes a topic and its messages. Returns false if there was no such topic, which can also
    /// mean that an attempt whose response was lost has deleted it.
    ///
    /// This needs the grant `delete` for the topic, or `admin`.
    pub async fn delete_topic(&self, topic: impl fmt::Display) -> Result<bool, Error> {
        delete_topic(&self.requester(), parse_topic(topic)?).await
    }
}
