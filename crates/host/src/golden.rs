//! Golden files for format tests, which hold the bytes that a release wrote.
//!
//! Each line has a name and a value, either in hex or as quoted text. An existing file is never
//! overwritten.

use std::collections::BTreeMap;
use std::path::Path;

use crate::{Disk as _, Open, RealDisk, read_file};

/// Values by name.
pub type Values = BTreeMap<String, Vec<u8>>;

/// Reads the values in `file`. If the file is missing and `FANFARE_GOLDEN` was set at build time,
/// writes `now` to it first. Only tests use this.
///
/// # Panics
/// Panics if the file is missing or malformed.
#[must_use]
pub fn values(file: &Path, now: &Values) -> Values {
    let shown = file.display();
    let there = RealDisk.open(file, Open::Read).is_ok();
    if !there && option_env!("FANFARE_GOLDEN").is_some() {
        write(file, now).unwrap_or_else(|error| panic!("{shown}: {error}"));
    }
    let text = read(file);
    let text =
        text.unwrap_or_else(|error| panic!("{shown}: {error}; `just golden` creates new ones"));
    let lines = text.lines().map(|line| {
        let (name, value) = line.split_once(' ').unwrap_or((line, ""));
        let value = of_text(value).unwrap_or_else(|| panic!("{shown}: a bad line for {name}"));
        (name.to_owned(), value)
    });
    lines.collect()
}

fn write(file: &Path, values: &Values) -> std::io::Result<()> {
    let lines = values.iter();
    let lines = lines.map(|(name, value)| format!("{name} {}\n", to_text(value)));
    let text: String = lines.collect();
    if let Some(dir) = file.parent() {
        RealDisk.create_dir_all(dir)?;
    }
    let out = RealDisk.open(file, Open::Create)?;
    out.write_all_at(text.as_bytes(), 0)?;
    out.sync()
}

fn read(file: &Path) -> std::io::Result<String> {
    let bytes = read_file(&RealDisk, file, u64::MAX)?;
    String::from_utf8(bytes).map_err(|error| std::io::Error::other(error.to_string()))
}

/// Encodes a value as quoted text if all of it is printable, and as hex otherwise.
fn to_text(value: &[u8]) -> String {
    let readable = |b: &u8| matches!(b, b' '..=b'~' | b'\n' | b'\r');
    match std::str::from_utf8(value) {
        Ok(text) if !value.is_empty() && value.iter().all(readable) => {
            let escaped = text.replace('\\', "\\\\").replace('\n', "\\n");
            format!("\"{}\"", escaped.replace('\r', "\\r"))
        }
        Ok(_) | Err(_) => value.iter().map(|byte| format!("{byte:02x}")).collect(),
    }
}

fn of_text(text: &str) -> Option<Vec<u8>> {
    if let Some(quoted) = text.strip_prefix('"') {
        let quoted = quoted.strip_suffix('"')?;
        let mut out = Vec::with_capacity(quoted.len());
        let mut chars = quoted.bytes();
        while let Some(byte) = chars.next() {
            out.push(match byte {
                b'\\' => match chars.next()? {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    other => other,
                },
                other => other,
            });
        }
        return Some(out);
    }
    let digits = text.as_bytes().chunks(2);
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    digits.map(byte).collect()
}

#[cfg(test)]
mod tests;
