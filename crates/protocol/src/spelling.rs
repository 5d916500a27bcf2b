//! The wire names of enumerated values, and a wrapper for values from a newer server.

use std::fmt;

use fanfare_types::code::{Advice, Code, Outcome, WireCode};
use fanfare_types::gap::TrimmedBy;
use fanfare_types::message::Ack;
use fanfare_types::receipt::Reached;
use fanfare_types::rule::Class;

/// An enum whose values each have one name on the wire.
pub trait Spelled: Copy + 'static {
    /// All values.
    const ALL: &'static [Self];

    /// Returns the name on the wire.
    fn spelling(self) -> &'static str;

    /// Returns the value with this name.
    fn spelled(text: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|word| word.spelling() == text)
    }
}

/// A received value, which is either known or from a newer server (protocol section 11, rule 5).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Named<T> {
    Known(T),
    Other(String),
}

impl<T: Spelled> Named<T> {
    /// Reads a value. Any text is accepted.
    pub fn read(text: &str) -> Self {
        T::spelled(text).map_or_else(|| Self::Other(text.to_owned()), Self::Known)
    }

    /// Returns the name on the wire.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Known(word) => word.spelling(),
            Self::Other(text) => text,
        }
    }

    /// Returns the value, if it is known.
    pub fn known(&self) -> Option<T> {
        match self {
            Self::Known(word) => Some(*word),
            Self::Other(_) => None,
        }
    }
}

impl<T> From<T> for Named<T> {
    fn from(word: T) -> Self {
        Self::Known(word)
    }
}

impl From<WireCode> for Named<Code> {
    fn from(code: WireCode) -> Self {
        Self::read(code.as_str())
    }
}

impl<T: Spelled> fmt::Display for Named<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The kind of response to a subscription (C13), without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AnswerKind {
    Recovered,
    Gap,
    Latest,
}

macro_rules! spelled {
    ($($word:ident { $($variant:ident $text:literal),* $(,)? })*) => {
        $(impl Spelled for $word {
            const ALL: &'static [Self] = &[$(Self::$variant),*];

            fn spelling(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        })*
    };
}

spelled! {
    Ack { Committed "committed", None "none" }
    Class { Durable "durable", Ephemeral "ephemeral" }
    Reached { None "none", Ephemeral "ephemeral", Durable "durable" }
    TrimmedBy { Age "age", Count "count", Bytes "bytes", Budget "budget" }
    AnswerKind { Recovered "recovered", Gap "gap", Latest "latest" }
}

impl Spelled for Outcome {
    const ALL: &'static [Self] = &[Self::None, Self::NotPlaced, Self::Unknown];

    fn spelling(self) -> &'static str {
        self.as_str()
    }
}

impl Spelled for Advice {
    const ALL: &'static [Self] = &[
        Self::GiveUp,
        Self::RetryLater,
        Self::RetrySameKey,
        Self::Reroute,
        Self::Reauthenticate,
    ];

    fn spelling(self) -> &'static str {
        self.as_str()
    }
}

impl Spelled for Code {
    const ALL: &'static [Self] = Self::ALL;

    fn spelling(self) -> &'static str {
        self.as_str()
    }
}

#[cfg(test)]
mod tests;
