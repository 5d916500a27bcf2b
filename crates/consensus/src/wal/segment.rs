//! Log segments, which are fixed-size files preallocated with zeros.
//!
//! A segment is prepared before it is needed: it is created, filled, synced and renamed, and then
//! its directory is synced.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_host::{Disk, File, Open, Rng, create_replacing, read_file};

use super::OpenError;
use crate::StoreOptions;

/// The offset of a segment's first record.
pub(super) const BODY: u64 = 64;

const MAGIC: &[u8; 8] = b"FANFWAL\0";
const FORMAT: u32 = 1;
/// The size of each write that fills a segment with zeros. The writes are small because Linux
/// caches each write as one unit, and examines the whole unit whenever a few of its bytes are later
/// synced.
const FILL: usize = 64 << 10;
/// The number of zero bytes that are written to a new segment between syncs. Syncing a whole
/// segment at once would keep the disk busy for long enough to delay acknowledgements.
const FILL_SYNC: u64 = 2 << 20;
/// The size of a segment header.
const HEAD: usize = 36;

/// The location and size of a record on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) segment: u64,
    pub(super) offset: u32,
    pub(super) size: u32,
}

impl Place {
    /// Creates a location. Segments are smaller than 4 GiB, so the offset and size fit in 32 bits.
    pub(super) fn new(segment: u64, offset: u64, size: usize) -> Self {
        Self {
            segment,
            offset: u32::try_from(offset).unwrap_or(u32::MAX),
            size: u32::try_from(size).unwrap_or(u32::MAX),
        }
    }
}

/// An open segment.
#[derive(Clone)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) salt: u32,
    pub(super) bytes: u64,
    pub(super) file: Arc<dyn File>,
}

pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:010}.wal"))
}

/// Parses the segment number from a file name.
pub(super) fn number(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    let digits = name.strip_suffix(".wal")?;
    digits.parse().ok().filter(|_| digits.len() == 10)
}

/// Returns true if `path` is a segment whose creation did not finish.
pub(super) fn is_unfinished(path: &Path) -> bool {
    path.to_str().is_some_and(|name| name.ends_with(".wal.new"))
}

/// Fills the bytes in `from..to` with zeros.
pub(super) fn write_zeros(file: &dyn File, from: u64, to: u64) -> io::Result<()> {
    let length = |at: u64| usize::try_from(to - at).map_or(FILL, |rest| rest.min(FILL));
    let zeros = vec![0; length(from)];
    for at in (from..to).step_by(FILL) {
        file.write_all_at(&zeros[..length(at)], at)?;
    }
    Ok(())
}

/// The full contents of a segment file, which may be damaged.
pub(super) struct SegmentContents {
    pub(super) salt: u32,
    /// The contents, at the length given in the header. A short file is padded with zeros.
    pub(super) bytes: Vec<u8>,
    /// A description of a defect that does not prevent reading the records: a damaged byte in the
    /// header, which is corrected in `bytes`, or a wrong file length.
    pub(super) flaw: Option<String>,
    /// The actual length of a truncated file.
    pub(super) cut: Option<u64>,
}

/// Reads a whole segment for inspection. The inner error explains why no record of the segment can
/// be read.
pub(super) fn read(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
) -> Result<Result<SegmentContents, String>, OpenError> {
    let mut bytes = read_file(disk, path, u64::MAX).map_err(OpenError::at(path))?;
    let length = bytes.len() as u64;
    let Some(&found) = bytes.first_chunk::<HEAD>() else {
        return Ok(Err("the file is shorter than its header".to_owned()));
    };
    let mut flaw = None;
    let head = match Head::read(&found) {
        Some(head) => head,
        None => {
            let Some((head, corrected)) =
                correct_header(found).filter(|(head, _)| head.number == number)
            else {
                return Ok(Err("bad header".to_owned()));
            };
            bytes[..HEAD].copy_from_slice(&corrected);
            flaw = Some("one byte of the header is damaged".to_owned());
            head
        }
    };
    if head.format != FORMAT {
        return Err(OpenError::Newer {
            path: path.to_path_buf(),
            found: head.format,
            known: FORMAT,
        });
    }
    if head.number != number {
        return Ok(Err(
            "the header has the number of another segment".to_owned()
        ));
    }
    if !(BODY..=StoreOptions::MAX_SEGMENT_BYTES).contains(&head.bytes) {
        return Ok(Err("the header has an impossible length".to_owned()));
    }
    let cut = Some(length).filter(|length| *length < head.bytes);
    if head.bytes != length {
        flaw = Some(format!("it has {length} bytes instead of {}", head.bytes));
        bytes.resize(usize::try_from(head.bytes).unwrap_or(usize::MAX), 0);
    }
    Ok(Ok(SegmentContents {
        salt: head.salt,
        bytes,
        flaw,
        cut,
    }))
}

/// Finds a valid header that differs from `found` in one byte.
fn correct_header(found: [u8; HEAD]) -> Option<(Head, [u8; HEAD])> {
    for at in 0..HEAD {
        for other in 1..=u8::MAX {
            let mut head = found;
            head[at] ^= other;
            if let Some(read) = Head::read(&head) {
                return Some((read, head));
            }
        }
    }
    None
}

/// The fields of a segment header.
struct Head {
    format: u32,
    salt: u32,
    number: u64,
    bytes: u64,
}

impl Head {
    /// Parses a header, or returns `None` if it is invalid.
    fn read(head: &[u8; HEAD]) -> Option<Self> {
        if crc32c::crc32c(&head[..32]) != u32_at(head, 32)? || !head.starts_with(MAGIC) {
            return None;
        }
        Some(Self {
            format: u32_at(head, 8)?,
            salt: u32_at(head, 12)?,
            number: u64_at(head, 16)?,
            bytes: u64_at(head, 24)?,
        })
    }
}

/// Opens a segment and verifies its header.
pub(super) fn open(disk: &dyn Disk, path: &Path, number: u64) -> Result<Segment, OpenError> {
    let failed = OpenError::at(path);
    let corrupt = |what: &str| OpenError::Corrupt {
        path: path.to_path_buf(),
        offset: 0,
        what: what.to_owned(),
    };
    let file = disk.open(path, Open::Write).map_err(failed)?;
    let length = file.len().map_err(failed)?;
    if length < BODY {
        return Err(corrupt("the file is shorter than its header"));
    }
    let mut head = [0; HEAD];
    file.read_exact_at(&mut head, 0).map_err(failed)?;
    let head = Head::read(&head).ok_or_else(|| corrupt("bad header"))?;
    if head.format != FORMAT {
        return Err(OpenError::Newer {
            path: path.to_path_buf(),
            found: head.format,
            known: FORMAT,
        });
    }
    if head.number != number {
        return Err(corrupt("the header has the number of another segment"));
    }
    if head.bytes != length {
        return Err(corrupt("the file is not as long as its header says"));
    }
    Ok(Segment {
        number,
        salt: head.salt,
        bytes: length,
        file: Arc::from(file),
    })
}

/// Creates segments.
#[derive(Clone)]
pub(super) struct SegmentFactory {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) rng: Arc<dyn Rng>,
    pub(super) bytes: u64,
}

impl SegmentFactory {
    /// Creates segment `number`, and makes both its contents and its directory entry durable.
    pub(super) fn make(&self, number: u64) -> io::Result<Segment> {
        self.make_gradually(number, || false)
    }

    /// Like [`Self::make`], but syncs the zeros in small steps while `has_time` returns true.
    pub(super) fn make_gradually(
        &self,
        number: u64,
        has_time: impl Fn() -> bool,
    ) -> io::Result<Segment> {
        let salt = u32::try_from(self.rng.next_u64() >> 32).unwrap_or(1);
        let to = path(&self.dir, number);
        let from = to.with_extension("wal.new");
        let file = create_replacing(&*self.disk, &from)?;
        for at in (0..self.bytes.div_ceil(FILL_SYNC)).map(|step| step * FILL_SYNC) {
            if at > 0 && has_time() {
                file.sync()?;
            }
            write_zeros(&*file, at, self.bytes.min(at + FILL_SYNC))?;
        }
        let mut head = Vec::with_capacity(HEAD);
        head.extend_from_slice(MAGIC);
        head.extend_from_slice(&FORMAT.to_le_bytes());
        head.extend_from_slice(&salt.to_le_bytes());
        head.extend_from_slice(&number.to_le_bytes());
        head.extend_from_slice(&self.bytes.to_le_bytes());
        head.extend_from_slice(&crc32c::crc32c(&head).to_le_bytes());
        file.write_all_at(&head, 0)?;
        file.sync()?;
        self.disk.rename(&from, &to)?;
        self.disk.sync_dir(&self.dir)?;
        Ok(Segment {
            number,
            salt,
            bytes: self.bytes,
            file: Arc::from(file),
        })
    }
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
