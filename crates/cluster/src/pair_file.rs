//! The format of small files that hold two numbers: a magic, the numbers, and a CRC-32C of those.

use std::io;
use std::path::Path;

use fanfare_host::{Disk, read_file};

const SIZE: u64 = 8 + 8 + 8 + 4;

/// Reads the bytes of such a file, and one more, so that a file that is too long does not decode.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    read_file(disk, path, SIZE + 1)
}

pub(crate) fn encode(magic: &[u8; 8], numbers: [u64; 2]) -> Vec<u8> {
    let mut bytes = magic.to_vec();
    bytes.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes
}

/// Returns the numbers, or `None` if the bytes are corrupt.
pub(crate) fn decode(magic: &[u8; 8], bytes: &[u8]) -> Option<[u64; 2]> {
    let (body, sum) = bytes.split_last_chunk::<4>()?;
    let (first, second) = body.strip_prefix(magic)?.split_first_chunk::<8>()?;
    let numbers: [[u8; 8]; 2] = [*first, second.try_into().ok()?];
    (*sum == crc32c::crc32c(body).to_le_bytes()).then(|| numbers.map(u64::from_le_bytes))
}
