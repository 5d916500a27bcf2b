//! Parses sizes, written as a number of bytes or with a unit such as `256MiB`.

use std::fmt;
use std::marker::PhantomData;

use bytesize::ByteSize;
use serde::de::{Deserializer, Error, Unexpected, Visitor};
use serde::ser::{Serialize, Serializer};

/// Parses a size such as `268435456`, `256MiB`, `1.5 GiB` or `250MB` into bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    let invalid = |_| format!("`{text}` is not a size: write bytes (`268435456`) or `256MiB`");
    text.parse()
        .map(|size: ByteSize| size.as_u64())
        .map_err(invalid)
}

/// Serializes a size as a number of bytes, however it was written.
pub(super) fn serialize<T: Serialize, S: Serializer>(size: &T, to: S) -> Result<S::Ok, S::Error> {
    size.serialize(to)
}

pub(super) fn deserialize<'de, T: TryFrom<u64>, D: Deserializer<'de>>(
    from: D,
) -> Result<T, D::Error> {
    from.deserialize_any(Size(PhantomData))
}

struct Size<T>(PhantomData<T>);

const EXPECTED: &str = "a size: a number of bytes, or text such as \"256MiB\"";

impl<T: TryFrom<u64>> Visitor<'_> for Size<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_i64<E: Error>(self, bytes: i64) -> Result<T, E> {
        let invalid = |_| E::invalid_value(Unexpected::Signed(bytes), &EXPECTED);
        self.visit_u64(u64::try_from(bytes).map_err(invalid)?)
    }

    fn visit_u64<E: Error>(self, bytes: u64) -> Result<T, E> {
        let invalid = |_| E::invalid_value(Unexpected::Unsigned(bytes), &EXPECTED);
        T::try_from(bytes).map_err(invalid)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        self.visit_u64(bytes(text).map_err(E::custom)?)
    }
}
