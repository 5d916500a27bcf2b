//! The [`Wire`] trait, and its implementations for basic types.
//!
//! Most messages are converted in both directions by one row of a table (see `tables`). Conversions
//! that validate or compute something are written by hand next to their table.

mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
#[cfg(feature = "node")]
use fanfare_core::{credential::KeyDigest, link::AttachId, presence::link::Claimant};
use fanfare_types::code::Code;
use fanfare_types::cursor::{BadCursor, Cursor};
use fanfare_types::hook::HookId;
use fanfare_types::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_types::message::Ack;
use fanfare_types::name::{TopicName, TopicPattern, ValueName};
use fanfare_types::network::Network;
use fanfare_types::position::{Epoch, Offset, Position};
use fanfare_types::rule::{CreatePolicy, Html, Slow};
use fanfare_types::secret::Secret;

use super::{Malformed, id_bytes, id128, pattern, required, topic};
use crate::pb::v1;
pub(crate) use tables::{wire, wire_inner, wire_names, wire_one, wire_oneof, wire_value};

/// Converts a value to and from its protobuf representation `P`.
pub(crate) trait Wire<P>: Sized {
    fn to_wire(&self) -> P;
    /// Decodes a value. An error has the path of the invalid field relative to this value, which is
    /// empty if the value itself is invalid.
    fn from_wire(raw: P) -> Result<Self, Malformed>;

    /// Decodes the field `name` of an enclosing message, and adds `name` to the path of an error.
    fn from_field(raw: P, name: &str) -> Result<Self, Malformed> {
        Self::from_wire(raw).map_err(|bad| bad.within(name))
    }
}

/// The wire form of a required message. Error paths start inside it: `class`, not `policy.class`.
pub(crate) struct Required<P>(pub(crate) Option<P>);

impl<T: Wire<P>, P> Wire<Required<P>> for T {
    fn to_wire(&self) -> Required<P> {
        Required(Some(<T as Wire<P>>::to_wire(self)))
    }

    fn from_wire(Required(raw): Required<P>) -> Result<Self, Malformed> {
        <T as Wire<P>>::from_wire(required(raw, "")?)
    }

    fn from_field(Required(raw): Required<P>, name: &str) -> Result<Self, Malformed> {
        let raw = required(raw, "").map_err(|bad| bad.within(name))?;
        <T as Wire<P>>::from_wire(raw)
    }
}

/// The wire form of a list whose error paths do not include the element's index.
pub(crate) struct Unindexed<P>(pub(crate) Vec<P>);

impl<T: Wire<P>, P> Wire<Unindexed<P>> for Vec<T> {
    fn to_wire(&self) -> Unindexed<P> {
        Unindexed(self.iter().map(T::to_wire).collect())
    }

    fn from_wire(Unindexed(raw): Unindexed<P>) -> Result<Self, Malformed> {
        raw.into_iter().map(T::from_wire).collect()
    }
}

/// Defines the wire forms of durations, which are numbers whose unit appears only in the field
/// name.
macro_rules! durations {
    ($($unit:ident: $to:ident, $of:ident;)*) => { $(
        pub(crate) struct $unit<P>(pub(crate) P);

        impl Wire<$unit<u64>> for Duration {
            fn to_wire(&self) -> $unit<u64> {
                $unit(u64::try_from(self.$to()).unwrap_or(u64::MAX))
            }

            fn from_wire($unit(raw): $unit<u64>) -> Result<Self, Malformed> {
                Ok(Self::$of(raw))
            }
        }

        impl Wire<$unit<Option<u64>>> for Option<Duration> {
            fn to_wire(&self) -> $unit<Option<u64>> {
                $unit(self.map(|time| u64::try_from(time.$to()).unwrap_or(u64::MAX)))
            }

            fn from_wire($unit(raw): $unit<Option<u64>>) -> Result<Self, Malformed> {
                Ok(raw.map(Duration::$of))
            }
        }
    )* };
}

durations! {
    Millis: as_millis, from_millis;
    Micros: as_micros, from_micros;
    Nanos: as_nanos, from_nanos;
}

macro_rules! identity_conversions {
    ($($same:ty),*) => { $(
        impl Wire<$same> for $same {
            fn to_wire(&self) -> $same {
                <$same>::clone(self)
            }

            fn from_wire(raw: $same) -> Result<Self, Malformed> {
                Ok(raw)
            }
        }
    )* };
}

macro_rules! numbers {
    ($($core:ident: $raw:ty),* $(,)?) => { $(
        impl Wire<$raw> for $core {
            fn to_wire(&self) -> $raw {
                self.0
            }

            fn from_wire(raw: $raw) -> Result<Self, Malformed> {
                Ok(Self(raw))
            }
        }
    )* };
}

macro_rules! long_ids {
    ($($core:ident),*) => { $(
        impl Wire<Bytes> for $core {
            fn to_wire(&self) -> Bytes {
                id_bytes(self.0)
            }

            fn from_wire(raw: Bytes) -> Result<Self, Malformed> {
                id128(&raw, "").map(Self)
            }
        }
    )* };
}

macro_rules! keys {
    ($($core:ident: $name:literal, $why:literal;)*) => { $(
        impl Wire<Bytes> for $core {
            fn to_wire(&self) -> Bytes {
                Bytes::copy_from_slice(&self.0)
            }

            fn from_wire(raw: Bytes) -> Result<Self, Malformed> {
                let bytes = <[u8; 32]>::try_from(&raw[..]);
                bytes.map(Self).map_err(|_| Malformed::new($name, $why))
            }

            /// Errors use the same path wherever the key appears.
            fn from_field(raw: Bytes, _: &str) -> Result<Self, Malformed> {
                Self::from_wire(raw)
            }
        }
    )* };
}

identity_conversions!(bool, i64, u32, u64, Bytes, String, BTreeMap<String, u64>);
numbers!(
    Epoch: u64,
    Generation: u64,
    HookId: u64,
    NodeId: u64,
    Offset: u64,
    ReplicaId: u64,
    ShardId: u32,
    Term: u64,
);
long_ids!(ClusterId, DiskId);
#[cfg(feature = "node")]
numbers!(AttachId: u64, Claimant: u64);
#[cfg(feature = "node")]
keys! {
    Secret: "secret", "must have 32 bytes";
    KeyDigest: "key.digest", "must have 32 bytes";
}

/// Implements [`Wire`] for enums with two variants that are encoded as a `bool`.
macro_rules! bool_enums {
    ($($core:ident { $off:ident, $on:ident })*) => { $(
        impl Wire<bool> for $core {
            fn to_wire(&self) -> bool {
                match self {
                    Self::$off => false,
                    Self::$on => true,
                }
            }

            fn from_wire(raw: bool) -> Result<Self, Malformed> {
                Ok(match raw {
                    false => Self::$off,
                    true => Self::$on,
                })
            }
        }
    )* };
}

bool_enums! {
    Ack { Committed, None }
    CreatePolicy { OnUse, Explicit }
    Html { Escape, Verbatim }
    Slow { CatchUp, Conflate }
}

/// A 128-bit hash.
impl Wire<Bytes> for u128 {
    fn to_wire(&self) -> Bytes {
        id_bytes(*self)
    }

    fn from_wire(raw: Bytes) -> Result<Self, Malformed> {
        id128(&raw, "")
    }
}

/// A `u32` in a 64-bit field.
impl Wire<u64> for u32 {
    fn to_wire(&self) -> u64 {
        (*self).into()
    }

    fn from_wire(raw: u64) -> Result<Self, Malformed> {
        raw.try_into()
            .map_err(|_| Malformed::new("", "is too large"))
    }
}

impl Wire<String> for TopicName {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        topic(&raw, "")
    }
}

impl Wire<String> for TopicPattern {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        pattern(&raw, "")
    }
}

/// Implements [`Wire`] for optional values that are encoded as text, with the empty string for
/// `None`.
macro_rules! texts {
    ($($core:ty: $of:expr;)*) => { $(
        impl Wire<String> for Option<$core> {
            fn to_wire(&self) -> String {
                self.as_ref().map_or_else(String::new, ToString::to_string)
            }

            fn from_wire(raw: String) -> Result<Self, Malformed> {
                let read: fn(&str) -> Result<$core, Malformed> = $of;
                (!raw.is_empty()).then(|| read(&raw)).transpose()
            }
        }
    )* };
}

pub(crate) use texts;

texts! {
    String: |text| Ok(text.to_owned());
    TopicName: |name| topic(name, "");
    TopicPattern: |text| pattern(text, "");
    ValueName: |text| text.parse::<ValueName>().map_err(|why| Malformed::new("", why.to_string()));
    Cursor: |text| text.parse::<Cursor>().map_err(|bad: BadCursor| Malformed::new("", bad.to_string()).code(Code::BadCursor));
    Network: |text| text.parse::<Network>().map_err(|why| Malformed::new("", format!("`{text}`: {why}")));
    // A page token: the number after which the next page starts.
    u64: |token| token.parse::<u64>().map_err(|_| Malformed::new("", "is not a token of this call"));
}

/// Addresses are only displayed, so an invalid one is ignored.
impl Wire<String> for Option<IpAddr> {
    fn to_wire(&self) -> String {
        self.map_or_else(String::new, |address| address.to_string())
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        Ok(raw.parse().ok())
    }
}

/// Implements the conversions for the position messages of the stored and the public format.
macro_rules! positions {
    ($($raw:ty),*) => { $(
        impl From<Position> for $raw {
            fn from(Position { epoch: Epoch(epoch), offset: Offset(offset) }: Position) -> Self {
                Self { epoch, offset }
            }
        }

        impl From<$raw> for Position {
            fn from(raw: $raw) -> Self {
                Self::new(raw.epoch, raw.offset)
            }
        }

        impl Wire<$raw> for Position {
            fn to_wire(&self) -> $raw {
                (*self).into()
            }

            fn from_wire(raw: $raw) -> Result<Self, Malformed> {
                Ok(raw.into())
            }
        }

        impl Wire<Option<$raw>> for Position {
            fn to_wire(&self) -> Option<$raw> {
                Some((*self).into())
            }

            fn from_wire(raw: Option<$raw>) -> Result<Self, Malformed> {
                required(raw, "").map(Into::into)
            }
        }
    )* };
}

positions!(v1::Position);
#[cfg(feature = "node")]
positions!(crate::pb::stored::Position);

impl<T: Wire<P>, P> Wire<Option<P>> for Option<T> {
    fn to_wire(&self) -> Option<P> {
        self.as_ref().map(T::to_wire)
    }

    fn from_wire(raw: Option<P>) -> Result<Self, Malformed> {
        raw.map(T::from_wire).transpose()
    }
}

impl<T: Wire<P>, P> Wire<Vec<P>> for Vec<T> {
    fn to_wire(&self) -> Vec<P> {
        self.iter().map(T::to_wire).collect()
    }

    fn from_wire(raw: Vec<P>) -> Result<Self, Malformed> {
        let each = raw.into_iter().enumerate();
        each.map(|(at, raw)| T::from_wire(raw).map_err(|bad| bad.within(&format!("[{at}]"))))
            .collect()
    }
}

impl<T: Wire<P> + Ord, P> Wire<Vec<P>> for BTreeSet<T> {
    fn to_wire(&self) -> Vec<P> {
        self.iter().map(T::to_wire).collect()
    }

    fn from_wire(raw: Vec<P>) -> Result<Self, Malformed> {
        Ok(Vec::from_wire(raw)?.into_iter().collect())
    }
}

impl<K: Clone + Ord, V: Clone, P> Wire<Vec<P>> for BTreeMap<K, V>
where
    (K, V): Wire<P>,
{
    fn to_wire(&self) -> Vec<P> {
        self.iter()
            .map(|(key, value)| (key.clone(), value.clone()).to_wire())
            .collect()
    }

    fn from_wire(raw: Vec<P>) -> Result<Self, Malformed> {
        Ok(Vec::from_wire(raw)?.into_iter().collect())
    }
}
