//! A Bloom filter over the keys below one index block. Its hashing is part of the stored format.

use xxhash_rust::xxh3::xxh3_64;

/// These give about one false positive in 120 lookups.
const BITS_PER_KEY: usize = 10;
const PROBES: u64 = 7;

pub(crate) fn hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

/// Returns the length of the filter of this many keys.
pub(crate) fn len(keys: usize) -> usize {
    (keys * BITS_PER_KEY).div_ceil(8)
}

/// Returns the filter of the keys with these hashes.
pub(crate) fn build(hashes: &[u64]) -> Vec<u8> {
    let len = len(hashes.len());
    let mut filter = vec![0; len];
    for (byte, mask) in hashes.iter().flat_map(|hash| bits(*hash, len)) {
        filter[byte] |= mask;
    }
    filter
}

/// Returns false if the key with this hash is certainly absent.
pub(crate) fn may_contain(filter: &[u8], hash: u64) -> bool {
    filter.is_empty() || bits(hash, filter.len()).all(|(byte, mask)| filter[byte] & mask != 0)
}

/// Returns the bits of a key in a filter of `len` bytes, by double hashing.
fn bits(hash: u64, len: usize) -> impl Iterator<Item = (usize, u8)> {
    let (first, step) = (hash & 0xFFFF_FFFF, hash >> 32);
    (0..PROBES).map(move |probe| {
        let bit = (first + probe * step) % (len as u64 * 8);
        ((bit / 8) as usize, 1 << (bit % 8))
    })
}

#[cfg(test)]
mod tests;
