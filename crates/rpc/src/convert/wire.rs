//! One table for a message, for both ways. Both sides are taken apart completely, so that a new field breaks the build.
//! What checks or computes is written by hand, beside its table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::credential::KeyDigest;
use fanfare_core::cursor::{BadCursor, Cursor};
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::link::AttachId;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::network::Network;
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::presence::link::Claimant;
use fanfare_core::shard::Secret;

use super::{Malformed, id_bytes, id128, pattern, required, topic};
use crate::pb::{stored, v1};

/// What a value is in a message.
pub(crate) trait Wire<P>: Sized {
    fn to_wire(&self) -> P;
    /// Names the field that is wrong by its path from here: empty if it is this value.
    fn of_wire(raw: P) -> Result<Self, Malformed>;

    /// The same for the field `name` of the message around it.
    fn of_field(raw: P, name: &str) -> Result<Self, Malformed> {
        Self::of_wire(raw).map_err(|bad| bad.within(name))
    }
}

/// `Core = pb::Message { field, … }`: fields of equal names stand for each other. If they do not, `Core as value` says how
/// the value is made of the message's fields: `{ slow: conflate }`, `(id, row)`, or the name of the only one. `field in Form`:
/// said in one of the forms below.
macro_rules! wire {
    ($($core:ty $(as $value:tt)? = $raw:ty { $($field:ident $(in $form:ident)?),* $(,)? })*) => { $(
        $crate::convert::wire::wire_one! {
            $core, $raw, [$($value)? { $($field),* }], $($field $(in $form)?),*
        }
    )* };
}

/// One row of [`wire!`]; the first of the values counts.
macro_rules! wire_one {
    ($core:ty, $raw:ty, [$value:tt $($default:tt)?], $($field:ident $(in $form:ident)?),*) => {
        impl $crate::convert::wire::Wire<$raw> for $core {
            fn to_wire(&self) -> $raw {
                type Raw = $raw;
                let $crate::convert::wire::wire_value!($value) = self;
                Raw { $($field: {
                    let raw = $crate::convert::wire::Wire::to_wire($field);
                    $(let $form(raw) = raw;)?
                    raw
                }),* }
            }

            fn of_wire(raw: $raw) -> Result<Self, $crate::convert::Malformed> {
                type Raw = $raw;
                let Raw { $($field),* } = raw;
                $(
                    $(let $field = $form($field);)?
                    let $field = $crate::convert::wire::Wire::of_field($field, stringify!($field))?;
                )*
                Ok($crate::convert::wire::wire_value!($value))
            }
        }

        impl From<$core> for $raw {
            fn from(value: $core) -> Self {
                Self::from(&value)
            }
        }

        impl From<&$core> for $raw {
            fn from(value: &$core) -> Self {
                $crate::convert::wire::Wire::to_wire(value)
            }
        }

        impl TryFrom<$raw> for $core {
            type Error = $crate::convert::Malformed;

            fn try_from(raw: $raw) -> Result<Self, Self::Error> {
                $crate::convert::wire::Wire::of_wire(raw)
            }
        }
    };
}

/// A value of [`wire!`]: the pattern that takes it apart, and the expression that makes it.
macro_rules! wire_value {
    ({ $($inside:tt)* }) => { Self { $($inside)* } };
    (( $($inside:tt)* )) => { ( $($inside)* ) };
    ($only:ident) => { $only };
}

/// `Core = message::Oneof { … }`. `fields`: variants with the fields of a message of their name, after what the `oneof` calls it;
/// `values`: variants with a value, `in` what is named before its fields, if anything is; `flags`: variants without one; `rows`:
/// any other variants, and which names in them stand for each other.
macro_rules! wire_oneof {
    ($($core:ty = $module:ident::$oneof:ident {
        $(fields { $($at:ident: $name:ident { $($field:ident),* })* })?
        $(values { $($value:ident = $raw:ident $(in $outer:ident)?),* $(,)? })?
        $(flags { $($flag:ident),* })?
        $(rows { $($row:ident: $one:ident $inside:tt = $other:ident $message:tt [$($part:ident),*])* })?
    })*) => { $(
        impl $crate::convert::wire::Wire<$module::$oneof> for $core {
            fn to_wire(&self) -> $module::$oneof {
                match self {
                    $($(Self::$name { $($field),* } => $module::$oneof::$name($module::$name {
                        $($field: $crate::convert::wire::Wire::to_wire($field)),*
                    }),)*)?
                    $($(Self::$value(value) => {
                        $module::$oneof::$raw($crate::convert::wire::Wire::to_wire(value))
                    })*)?
                    $($(Self::$flag => $module::$oneof::$flag(true),)*)?
                    $($(Self::$one $inside => {
                        $(let $part = $crate::convert::wire::Wire::to_wire($part);)*
                        $module::$oneof::$other $message
                    })*)?
                }
            }

            fn of_wire(raw: $module::$oneof) -> Result<Self, $crate::convert::Malformed> {
                Ok(match raw {
                    $($($module::$oneof::$name($module::$name { $($field),* }) => Self::$name {
                        $($field: $crate::convert::wire::Wire::of_wire($field).map_err(
                            |bad: $crate::convert::Malformed| {
                                bad.named(concat!(stringify!($at), ".", stringify!($field)))
                            },
                        )?),*
                    },)*)?
                    $($($module::$oneof::$raw(value) => Self::$value(
                        $crate::convert::wire::Wire::of_wire(value)
                            $(.map_err(|bad: $crate::convert::Malformed| bad.within(stringify!($outer))))?
                            ?
                    ),)*)?
                    $($($module::$oneof::$flag(_) => Self::$flag,)*)?
                    $($($module::$oneof::$other $message => {
                        $(let $part = $crate::convert::wire::Wire::of_wire($part).map_err(
                            |bad: $crate::convert::Malformed| {
                                bad.named(concat!(stringify!($row), ".", stringify!($part)))
                            },
                        )?;)*
                        Self::$one $inside
                    })*)?
                })
            }
        }
    )* };
}

/// `Core = pb::Enum { Name, … }`: names stand for each other, and 0 for none.
macro_rules! wire_names {
    ($($core:ty = $raw:ty { $($name:ident),* $(,)? })*) => { $(
        impl $crate::convert::wire::Wire<i32> for $core {
            fn to_wire(&self) -> i32 {
                type Raw = $raw;
                match self { $(Self::$name => Raw::$name),* }.into()
            }

            fn of_wire(raw: i32) -> Result<Self, $crate::convert::Malformed> {
                type Raw = $raw;
                match Raw::try_from(raw) {
                    $(Ok(Raw::$name) => Ok(Self::$name),)*
                    Ok(Raw::Unspecified) | Err(_) => Err($crate::convert::Malformed::unknown("")),
                }
            }
        }
    )* };
}

/// What is converted by hand, as a field of a table: required there, or its default if it is missing.
macro_rules! wire_inner {
    (required: $($core:ty = $raw:ty),* $(,)?) => { $(
        impl $crate::convert::wire::Wire<Option<$raw>> for $core {
            fn to_wire(&self) -> Option<$raw> {
                Some(self.into())
            }

            fn of_wire(raw: Option<$raw>) -> Result<Self, $crate::convert::Malformed> {
                $crate::convert::required(raw, "")?.try_into()
            }
        }
    )* };
    (default: $($core:ty = $raw:ty),* $(,)?) => { $(
        impl $crate::convert::wire::Wire<Option<$raw>> for $core {
            fn to_wire(&self) -> Option<$raw> {
                Some(self.into())
            }

            fn of_wire(raw: Option<$raw>) -> Result<Self, $crate::convert::Malformed> {
                raw.unwrap_or_default().try_into()
            }
        }
    )* };
}

pub(crate) use {wire, wire_inner, wire_names, wire_one, wire_oneof, wire_value};

/// A form of a required message, in which what is wrong is named from there: `class`, not `policy.class`.
pub(crate) struct Needed<P>(pub(crate) Option<P>);

impl<T: Wire<P>, P> Wire<Needed<P>> for T {
    fn to_wire(&self) -> Needed<P> {
        Needed(Some(<T as Wire<P>>::to_wire(self)))
    }

    fn of_wire(Needed(raw): Needed<P>) -> Result<Self, Malformed> {
        <T as Wire<P>>::of_wire(required(raw, "")?)
    }

    fn of_field(Needed(raw): Needed<P>, name: &str) -> Result<Self, Malformed> {
        let raw = required(raw, "").map_err(|bad| bad.within(name))?;
        <T as Wire<P>>::of_wire(raw)
    }
}

/// A form of a list whose elements are not numbered in the name of what is wrong.
pub(crate) struct Each<P>(pub(crate) Vec<P>);

impl<T: Wire<P>, P> Wire<Each<P>> for Vec<T> {
    fn to_wire(&self) -> Each<P> {
        Each(self.iter().map(T::to_wire).collect())
    }

    fn of_wire(Each(raw): Each<P>) -> Result<Self, Malformed> {
        raw.into_iter().map(T::of_wire).collect()
    }
}

/// Forms of times: numbers of a unit that only the name of their field says.
macro_rules! times {
    ($($unit:ident: $to:ident, $of:ident;)*) => { $(
        pub(crate) struct $unit<P>(pub(crate) P);

        impl Wire<$unit<u64>> for Duration {
            fn to_wire(&self) -> $unit<u64> {
                $unit(u64::try_from(self.$to()).unwrap_or(u64::MAX))
            }

            fn of_wire($unit(raw): $unit<u64>) -> Result<Self, Malformed> {
                Ok(Self::$of(raw))
            }
        }

        impl Wire<$unit<Option<u64>>> for Option<Duration> {
            fn to_wire(&self) -> $unit<Option<u64>> {
                $unit(self.map(|time| u64::try_from(time.$to()).unwrap_or(u64::MAX)))
            }

            fn of_wire($unit(raw): $unit<Option<u64>>) -> Result<Self, Malformed> {
                Ok(raw.map(Duration::$of))
            }
        }
    )* };
}

times! {
    Millis: as_millis, from_millis;
    Micros: as_micros, from_micros;
    Nanos: as_nanos, from_nanos;
}

macro_rules! as_they_are {
    ($($same:ty),*) => { $(
        impl Wire<$same> for $same {
            fn to_wire(&self) -> $same {
                <$same>::clone(self)
            }

            fn of_wire(raw: $same) -> Result<Self, Malformed> {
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

            fn of_wire(raw: $raw) -> Result<Self, Malformed> {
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

            fn of_wire(raw: Bytes) -> Result<Self, Malformed> {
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

            fn of_wire(raw: Bytes) -> Result<Self, Malformed> {
                let bytes = <[u8; 32]>::try_from(&raw[..]);
                bytes.map(Self).map_err(|_| Malformed::new($name, $why))
            }

            /// It has one name wherever it is.
            fn of_field(raw: Bytes, _: &str) -> Result<Self, Malformed> {
                Self::of_wire(raw)
            }
        }
    )* };
}

as_they_are!(bool, i64, u32, u64, Bytes, String, BTreeMap<String, u64>);
numbers!(
    AttachId: u64,
    Claimant: u64,
    Epoch: u64,
    Generation: u64,
    NodeId: u64,
    Offset: u64,
    ReplicaId: u64,
    ShardId: u32,
    Term: u64,
);
long_ids!(ClusterId, DiskId);
keys! {
    Secret: "secret", "must have 32 bytes";
    KeyDigest: "key.digest", "must have 32 bytes";
}

/// A hash.
impl Wire<Bytes> for u128 {
    fn to_wire(&self) -> Bytes {
        id_bytes(*self)
    }

    fn of_wire(raw: Bytes) -> Result<Self, Malformed> {
        id128(&raw, "")
    }
}

/// Small numbers that a message has room for more than.
impl Wire<u64> for u32 {
    fn to_wire(&self) -> u64 {
        (*self).into()
    }

    fn of_wire(raw: u64) -> Result<Self, Malformed> {
        raw.try_into()
            .map_err(|_| Malformed::new("", "is too large"))
    }
}

impl Wire<String> for TopicName {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn of_wire(raw: String) -> Result<Self, Malformed> {
        topic(&raw, "")
    }
}

impl Wire<String> for TopicPattern {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn of_wire(raw: String) -> Result<Self, Malformed> {
        pattern(&raw, "")
    }
}

/// What is told as a text, and as none if nothing is said.
macro_rules! texts {
    ($($core:ty: $of:expr;)*) => { $(
        impl Wire<String> for Option<$core> {
            fn to_wire(&self) -> String {
                self.as_ref().map_or_else(String::new, ToString::to_string)
            }

            fn of_wire(raw: String) -> Result<Self, Malformed> {
                let read: fn(&str) -> Result<$core, Malformed> = $of;
                (!raw.is_empty()).then(|| read(&raw)).transpose()
            }
        }
    )* };
}

texts! {
    String: |text| Ok(text.to_owned());
    TopicName: |name| topic(name, "");
    TopicPattern: |text| pattern(text, "");
    Cursor: |text| text.parse::<Cursor>().map_err(|bad: BadCursor| Malformed::new("", bad.to_string()).code(Code::BadCursor));
    Network: |text| text.parse::<Network>().map_err(|why| Malformed::new("", format!("`{text}`: {why}")));
    // The number after which the next page begins.
    u64: |token| token.parse::<u64>().map_err(|_| Malformed::new("", "is not a token of this call"));
}

/// An address is only shown: what is none is passed over.
impl Wire<String> for Option<IpAddr> {
    fn to_wire(&self) -> String {
        self.map_or_else(String::new, |address| address.to_string())
    }

    fn of_wire(raw: String) -> Result<Self, Malformed> {
        Ok(raw.parse().ok())
    }
}

macro_rules! positions {
    ($($raw:ty),*) => { $(
        impl Wire<$raw> for Position {
            fn to_wire(&self) -> $raw {
                (*self).into()
            }

            fn of_wire(raw: $raw) -> Result<Self, Malformed> {
                Ok(raw.into())
            }
        }

        impl Wire<Option<$raw>> for Position {
            fn to_wire(&self) -> Option<$raw> {
                Some((*self).into())
            }

            fn of_wire(raw: Option<$raw>) -> Result<Self, Malformed> {
                required(raw, "").map(Into::into)
            }
        }
    )* };
}

positions!(stored::Position, v1::Position);

impl<T: Wire<P>, P> Wire<Option<P>> for Option<T> {
    fn to_wire(&self) -> Option<P> {
        self.as_ref().map(T::to_wire)
    }

    fn of_wire(raw: Option<P>) -> Result<Self, Malformed> {
        raw.map(T::of_wire).transpose()
    }
}

impl<T: Wire<P>, P> Wire<Vec<P>> for Vec<T> {
    fn to_wire(&self) -> Vec<P> {
        self.iter().map(T::to_wire).collect()
    }

    fn of_wire(raw: Vec<P>) -> Result<Self, Malformed> {
        let each = raw.into_iter().enumerate();
        each.map(|(at, raw)| T::of_wire(raw).map_err(|bad| bad.within(&format!("[{at}]"))))
            .collect()
    }
}

impl<T: Wire<P> + Ord, P> Wire<Vec<P>> for BTreeSet<T> {
    fn to_wire(&self) -> Vec<P> {
        self.iter().map(T::to_wire).collect()
    }

    fn of_wire(raw: Vec<P>) -> Result<Self, Malformed> {
        Ok(Vec::of_wire(raw)?.into_iter().collect())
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

    fn of_wire(raw: Vec<P>) -> Result<Self, Malformed> {
        Ok(Vec::of_wire(raw)?.into_iter().collect())
    }
}
