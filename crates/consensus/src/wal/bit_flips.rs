//! Corrects single flipped bits, using a record's checksum to locate the bit.
//!
//! Other damage to a record of `n` bytes is mistaken for a single flip with probability `8n` in
//! 2³², so only small records are corrected.

use std::io;
use std::path::Path;

use fanfare_host::{Disk, Open};

use super::corrupt_range::CorruptRange;
use super::record::{self, HEAD};
use super::segment::{self, BODY, u32_at};

/// The size of the largest record that is corrected.
const MAX_RECORD: usize = 64 << 10;

/// Durably corrects the single flipped bits in the corrupt ranges, and returns their number. This
/// blocks.
pub(crate) fn correct_bit_flips(
    disk: &dyn Disk,
    dir: &Path,
    bad: &[CorruptRange],
) -> io::Result<u64> {
    let mut corrected_bits = 0;
    for stretch in bad.iter().filter(|stretch| stretch.from >= BODY) {
        let path = segment::path(dir, stretch.segment);
        let whole = segment::read(disk, &path, stretch.segment).map_err(io::Error::other)?;
        let place = |at: u64| usize::try_from(at).unwrap_or(usize::MAX);
        let range = place(stretch.from)..place(stretch.to);
        let whole = whole.ok().filter(|whole| whole.flaw.is_none());
        let found = whole.and_then(|whole| flips(whole.bytes.get(range)?, whole.salt));
        let Some(found) = found.filter(|found| !found.is_empty()) else {
            continue;
        };
        let file = disk.open(&path, Open::Write)?;
        for (at, byte) in found {
            let at = stretch.from + at as u64;
            file.write_all_at(&[byte], at)?;
            tracing::error!(path = %path.display(), at, "a flipped bit of the log was corrected");
            corrected_bits += 1;
        }
        file.sync()?;
    }
    Ok(corrected_bits)
}

/// Returns the corrected record if `bytes` is one whole record with a single flipped bit.
pub(super) fn corrected(bytes: &[u8], salt: u32) -> Option<Vec<u8>> {
    let (at, byte) = flip(bytes, salt)?;
    let mut right = bytes.to_vec();
    *right.get_mut(at)? = byte;
    Some(right)
}

/// Finds the flipped bit in each record of `bytes`, and returns the offset and correct value of
/// each affected byte. Returns `None` if any record cannot be corrected.
fn flips(bytes: &[u8], salt: u32) -> Option<Vec<(usize, u8)>> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let rest = &bytes[at..];
        // The record ends where its length field says or, if that field is damaged, at the end of
        // the range.
        let stored_length = usize::try_from(u32_at(rest, 4)?).ok()?.checked_add(HEAD)?;
        let sizes = [stored_length, rest.len()].into_iter();
        let (size, (flip, byte)) = sizes
            .filter(|size| (HEAD..=rest.len()).contains(size))
            .find_map(|size| Some((size, flip(&rest[..size], salt)?)))?;
        found.push((at + flip, byte));
        at += size;
    }
    Some(found)
}

/// Returns the offset and correct value of the record's byte that has a flipped bit.
fn flip(bytes: &[u8], salt: u32) -> Option<(usize, u8)> {
    let length = u32::try_from(bytes.len().checked_sub(HEAD)?).ok()?;
    if bytes.len() > MAX_RECORD {
        return None;
    }
    let stored_length = u32_at(bytes, 4)?;
    let (at, mask) = if stored_length != length {
        one_bit(stored_length ^ length).map(|(at, mask)| (4 + at, mask))?
    } else {
        let wrong = u32_at(bytes, 0)? ^ crc32c::crc32c_append(salt, &bytes[4..]);
        if wrong == 0 {
            return None;
        }
        one_bit(wrong).or_else(|| find_bit_by_checksum(bytes.len(), wrong))?
    };
    let mut right = bytes.to_vec();
    right[at] ^= mask;
    let found = record::decode(&right, salt).filter(|found| found.size() == bytes.len());
    found.map(|_| (at, right[at]))
}

/// If exactly one bit of `word` is set, returns its byte offset and mask.
fn one_bit(word: u32) -> Option<(usize, u8)> {
    let at = word.trailing_zeros();
    let mask = 1_u8 << (at % 8);
    (word.count_ones() == 1).then_some((usize::try_from(at / 8).ok()?, mask))
}

/// Finds the bit after the checksum field whose flip changes the checksum by `wrong`. A CRC is
/// linear, so the effect of a bit depends only on its distance from the end.
fn find_bit_by_checksum(size: usize, wrong: u32) -> Option<(usize, u8)> {
    let next = |state: u32, byte: u8| !crc32c::crc32c_append(!state, &[byte]);
    let mut effects = [0, 1, 2, 3, 4, 5, 6, 7].map(|bit| (1 << bit, next(0, 1 << bit)));
    for at in (4..size).rev() {
        if let Some((mask, _)) = effects.iter().find(|(_, effect)| *effect == wrong) {
            return Some((at, *mask));
        }
        effects = effects.map(|(mask, effect)| (mask, next(effect, 0)));
    }
    None
}

#[cfg(test)]
mod tests;
