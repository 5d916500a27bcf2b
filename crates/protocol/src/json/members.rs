//! Reads the members of a JSON object by name, and detects unknown and repeated ones.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use fanfare_types::receipt::Refusal;
use serde::Deserialize;
use serde::de::Visitor;

use super::fault::strip_bom;
use super::scanner::Scanner;
use crate::field::{clip, refused};
use crate::spelling::{Named, Spelled};

/// The maximum number of members in an object. Real ones have about a dozen.
const MAX_MEMBERS: usize = 512;

/// An invalid member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InvalidMember {
    pub(crate) field: String,
    pub(crate) why: String,
}

impl InvalidMember {
    pub(crate) fn new(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            why: why.into(),
        }
    }

    pub(crate) fn missing(field: &'static str) -> Self {
        Self::new(field, "this member is required")
    }
}

impl From<InvalidMember> for Refusal {
    fn from(InvalidMember { field, why }: InvalidMember) -> Self {
        refused(&field, why)
    }
}

/// The members that have not been taken yet, in their original order.
#[derive(Debug, Default)]
pub(crate) struct Members<'a> {
    rows: Vec<(Cow<'a, str>, &'a str)>,
    repeated: Option<String>,
}

impl<'a> Members<'a> {
    /// Reads an object. Returns `None` if the bytes are not one JSON object, or have too many
    /// members.
    pub(crate) fn read(json: &'a [u8]) -> Option<Self> {
        Self::read_up_to(json, MAX_MEMBERS)
    }

    /// Reads an object that may have up to `limit` members. The cost grows with the square of their number.
    pub(crate) fn read_up_to(json: &'a [u8], limit: usize) -> Option<Self> {
        let (members, whole) = Self::parse(json, limit);
        whole.then_some(members)
    }

    /// Returns the complete members of a possibly truncated object, and whether the object was
    /// complete.
    pub(crate) fn begun(json: &'a [u8]) -> (Self, bool) {
        Self::parse(json, MAX_MEMBERS)
    }

    fn parse(json: &'a [u8], limit: usize) -> (Self, bool) {
        let mut members = Self::default();
        let read = Scanner(strip_bom(json)).read_all(*b"{}", |scanner| {
            let BorrowedText(name) = scanner.parse()?;
            scanner.take(b':')?;
            let value = scanner.value()?;
            if members.rows.iter().any(|(have, _)| *have == name) {
                members.repeated.get_or_insert(name.into_owned());
                return Some(());
            }
            (members.rows.len() < limit).then(|| members.rows.push((name, value)))
        });
        (members, read.is_some())
    }

    /// Takes the raw JSON of a member.
    pub(crate) fn raw(&mut self, name: &str) -> Option<&'a str> {
        let at = self.rows.iter().position(|(have, _)| have == name)?;
        Some(self.rows.remove(at).1)
    }

    /// Returns the raw JSON of a member without taking it.
    pub(crate) fn peek(&self, name: &str) -> Option<&'a str> {
        let row = self.rows.iter().find(|(have, _)| have == name)?;
        Some(row.1)
    }

    /// Takes a member and converts it with `read`. `what` describes a valid value in the error.
    fn take<T>(
        &mut self,
        name: &'static str,
        what: &str,
        read: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<Option<T>, InvalidMember> {
        let Some(raw) = self.raw(name) else {
            return Ok(None);
        };
        let wrong = || InvalidMember::new(name, format!("must be {what}"));
        read(raw).map(Some).ok_or_else(wrong)
    }

    /// Takes a string.
    pub(crate) fn text(
        &mut self,
        name: &'static str,
    ) -> Result<Option<Cow<'a, str>>, InvalidMember> {
        self.take(name, "a string", read_string)
    }

    /// Takes a string as an owned value.
    pub(crate) fn string(&mut self, name: &'static str) -> Result<Option<String>, InvalidMember> {
        Ok(self.text(name)?.map(Cow::into_owned))
    }

    /// Takes a required string.
    pub(crate) fn need_text(&mut self, name: &'static str) -> Result<Cow<'a, str>, InvalidMember> {
        self.text(name)?.ok_or_else(|| InvalidMember::missing(name))
    }

    /// Takes an enumerated value, which may be one from a newer server.
    pub(crate) fn named<T: Spelled>(
        &mut self,
        name: &'static str,
    ) -> Result<Option<Named<T>>, InvalidMember> {
        Ok(self.text(name)?.map(|text| Named::read(&text)))
    }

    /// Takes a required enumerated value.
    pub(crate) fn need_named<T: Spelled>(
        &mut self,
        name: &'static str,
    ) -> Result<Named<T>, InvalidMember> {
        self.named(name)?
            .ok_or_else(|| InvalidMember::missing(name))
    }

    /// Takes a string and parses it.
    pub(crate) fn parsed<T>(&mut self, name: &'static str) -> Result<Option<T>, InvalidMember>
    where
        T: FromStr<Err: fmt::Display>,
    {
        let text = self.text(name)?;
        let read = text.map(|text| text.parse::<T>()).transpose();
        read.map_err(|why: T::Err| InvalidMember::new(name, why.to_string()))
    }

    /// Takes a required string and parses it.
    pub(crate) fn need_parsed<T>(&mut self, name: &'static str) -> Result<T, InvalidMember>
    where
        T: FromStr<Err: fmt::Display>,
    {
        self.parsed(name)?
            .ok_or_else(|| InvalidMember::missing(name))
    }

    /// Takes a whole number without sign, fraction or exponent.
    pub(crate) fn number(&mut self, name: &'static str) -> Result<Option<u64>, InvalidMember> {
        self.take(name, "a whole number", |raw| {
            let digits = raw.bytes().all(|b| b.is_ascii_digit());
            raw.parse().ok().filter(|_| digits)
        })
    }

    /// Takes a boolean, which defaults to false.
    pub(crate) fn flag(&mut self, name: &'static str) -> Result<bool, InvalidMember> {
        let flag = self.take(name, "true or false", |raw| raw.parse().ok())?;
        Ok(flag.unwrap_or(false))
    }

    /// Takes an object.
    pub(crate) fn object(&mut self, name: &'static str) -> Result<Option<Self>, InvalidMember> {
        self.take(name, "an object", |raw| Self::read(raw.as_bytes()))
    }

    /// Takes an array.
    pub(crate) fn array(
        &mut self,
        name: &'static str,
    ) -> Result<Option<Vec<&'a str>>, InvalidMember> {
        self.take(name, "an array", |raw| {
            let mut rows = Vec::new();
            let push = |scanner: &mut Scanner<'a>| scanner.value().map(|row| rows.push(row));
            Scanner(raw.as_bytes()).read_all(*b"[]", push)?;
            Some(rows)
        })
    }

    /// Refuses repeated members in a nested object, which is the member `field` of its parent.
    pub(crate) fn no_repeats(&self, field: &'static str) -> Result<(), InvalidMember> {
        match &self.repeated {
            Some(name) => Err(InvalidMember::new(field, format!("`{name}` is repeated"))),
            None => Ok(()),
        }
    }

    /// Refuses unknown and repeated members. Only servers call this, because clients ignore them.
    pub(crate) fn finish(&self) -> Result<(), InvalidMember> {
        if let Some(name) = &self.repeated {
            return Err(InvalidMember::new(clip(name), "repeated member"));
        }
        match self.rows.first() {
            Some((name, _)) => Err(InvalidMember::new(clip(name), "unknown member")),
            None => Ok(()),
        }
    }

    /// Returns the remaining names with their raw JSON.
    pub(crate) fn into_rows(self) -> Vec<(Cow<'a, str>, &'a str)> {
        self.rows
    }
}

/// Text that is borrowed unless it has escapes.
#[derive(Deserialize)]
pub(crate) struct BorrowedText<'a>(#[serde(borrow)] pub(crate) Cow<'a, str>);

/// Returns the text of a valid JSON value, if that is a string.
///
/// A program that truncates text may split an emoji, and write an unpaired surrogate as an escape.
/// That becomes U+FFFD, as it does when a browser sends such text.
pub(crate) fn read_string(raw: &str) -> Option<Cow<'_, str>> {
    if let Ok(text) = serde_json::from_str::<BorrowedText<'_>>(raw) {
        return Some(text.0);
    }
    let UncheckedString(mut bytes) = serde_json::from_str(raw).ok()?;
    // A surrogate is encoded in three bytes, like U+FFFD, and no character has such a second byte.
    for at in 2..bytes.len() {
        if let [0xed, 0xa0..=0xbf, _] = bytes[at - 2..=at] {
            bytes[at - 2..=at].copy_from_slice("\u{fffd}".as_bytes());
        }
    }
    String::from_utf8(bytes).ok().map(Cow::Owned)
}

/// The bytes of a string that may contain unpaired surrogates.
struct UncheckedString(Vec<u8>);

impl<'de> Deserialize<'de> for UncheckedString {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = UncheckedString;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<UncheckedString, E> {
                Ok(UncheckedString(bytes.to_vec()))
            }
        }

        deserializer.deserialize_bytes(Text)
    }
}

#[cfg(test)]
mod tests;
