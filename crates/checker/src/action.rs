//! The types in observations of topics that end (E1, E2), of state (S1, S2), and of removals (C36).

use serde::{Deserialize, Serialize};

/// What a message does to its topic, apart from being appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// It ends the topic for this reason.
    End(String),
    /// It becomes the value of this name.
    Set(String),
    /// It removes the value of this name.
    Unset(String),
    /// It announces that the message at this offset was deleted. The client that deletes a message
    /// records this draft as if it had published it, without an outcome.
    Delete(u64),
}

/// A value in a topic's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    pub name: String,
    /// Its epoch is that of the state's head.
    pub offset: u64,
    pub draft: String,
    pub hash: String,
}

/// What a client asks to remove from a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Removal {
    /// The message at a position.
    Delete,
    /// All messages up to and including a position.
    Trim,
}
