//! The fields of queries and forms, and the characters that identifiers may have.

use std::borrow::Cow;

use fanfare_core::receipt::Refusal;
use icu_properties::CodePointMapData;
use icu_properties::props::GeneralCategory;
use percent_encoding::percent_decode;

use super::Version;
use crate::problem::invalid;

pub(super) struct Field<'a> {
    pub(super) name: Cow<'a, str>,
    value: Cow<'a, str>,
    raw: &'a [u8],
}

pub(super) fn fields(form: &[u8]) -> impl Iterator<Item = Field<'_>> {
    form.split(|byte| *byte == b'&').filter_map(|raw| {
        let (name, value) = form_urlencoded::parse(raw).next()?;
        Some(Field { name, value, raw })
    })
}

impl<'a> Field<'a> {
    /// Returns the value, unless decoding has replaced some of its bytes.
    pub(super) fn text(self) -> Result<Cow<'a, str>, Refusal> {
        if self.value.contains(char::REPLACEMENT_CHARACTER)
            && percent_decode(self.raw).decode_utf8().is_err()
        {
            return Err(invalid(format!("`{}` must be UTF-8", self.name)).field(self.name));
        }
        Ok(self.value)
    }

    /// Stores the first value of a field that is not empty.
    pub(super) fn store(self, slot: &mut Option<Cow<'a, str>>) -> Result<(), Refusal> {
        if slot.is_none() && !self.value.is_empty() {
            *slot = Some(self.text()?);
        }
        Ok(())
    }
}

/// Refuses control characters. Version 1.0 also forbids invisible format characters.
pub(super) fn check_identifier(name: &str, text: &str, version: Version) -> Result<(), Refusal> {
    let is_format =
        |c| CodePointMapData::<GeneralCategory>::new().get(c) == GeneralCategory::Format;
    let is_forbidden = |c: &char| c.is_control() || (version == Version::V1 && is_format(*c));
    text.chars().find(is_forbidden).map_or(Ok(()), |c| {
        let why = format!(
            "`{name}` must not contain the invisible character U+{:04X}",
            u32::from(c)
        );
        Err(invalid(why).field(name))
    })
}
