//! API keys and revoked tokens as operators see them: the part of `fanfare.v1.ClusterAdmin` that says who
//! may use a cluster.

use std::fmt;
use std::time::Duration;

use fanfare_core::name::TopicPattern;

use crate::caller::{Caller, Reply};

/// Needs the grant `admin`, which the implementation checks.
pub trait KeyAdmin: Send + Sync + 'static {
    /// Makes an API key.
    fn create_key(&self, caller: Caller, request: NewKey) -> Reply<MadeKey>;

    /// All API keys, by name.
    fn keys(&self, caller: Caller) -> Reply<Vec<KeyRow>>;

    /// Takes an API key back.
    fn revoke_key(&self, caller: Caller, name: String) -> Reply<()>;

    /// Refuses the tokens that a subject has by now. Answers with the wall clock, in ms, up to whose
    /// second they were issued.
    fn revoke_subject(&self, caller: Caller, subject: String) -> Reply<u64>;
}

/// An API key that is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewKey {
    pub name: String,
    pub subscribe: Vec<TopicPattern>,
    pub publish: Vec<TopicPattern>,
    /// Polls and history pages alone.
    pub history: Vec<TopicPattern>,
    /// To join, and to see who has.
    pub presence: Vec<TopicPattern>,
    pub admin: bool,
    /// `None`: it has no end.
    pub lifetime: Option<Duration>,
}

impl NewKey {
    /// A key of this name that allows nothing yet.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            subscribe: Vec::new(),
            publish: Vec::new(),
            history: Vec::new(),
            presence: Vec::new(),
            admin: false,
            lifetime: None,
        }
    }
}

/// An API key that is there, without its text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyRow {
    pub name: String,
    pub subscribe: Vec<TopicPattern>,
    pub publish: Vec<TopicPattern>,
    pub history: Vec<TopicPattern>,
    pub presence: Vec<TopicPattern>,
    pub admin: bool,
    /// Wall clock, ms since 1970.
    pub made_ms: u64,
    /// `None`: it has no end.
    pub expires_ms: Option<u64>,
}

/// A new API key. Nobody can show its text again. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MadeKey {
    pub text: String,
    pub row: KeyRow,
}

impl MadeKey {
    /// A key and its text.
    pub fn new(text: String, row: KeyRow) -> Self {
        Self { text, row }
    }
}

impl fmt::Debug for MadeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MadeKey")
            .field("row", &self.row)
            .finish_non_exhaustive()
    }
}
