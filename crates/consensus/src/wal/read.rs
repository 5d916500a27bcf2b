//! Reads log entries from the cache, or else from disk without holding the index lock.

use std::io;

use bytes::Bytes;
use parking_lot::Mutex;

use super::bit_flips;
use super::index::Index;
use super::record::{self, Parsed};
use super::segment::{Place, Segment};

/// An entry that was read.
pub struct Read {
    pub term: u64,
    pub index: u64,
    pub form: u8,
    pub payload: Bytes,
    /// The parsed command, if cached. Only the read that applies the entry gets the command, and
    /// only once.
    pub parsed: Option<Parsed>,
}

/// The purpose of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPurpose {
    /// The entries will be applied, so their parsed commands are moved out of the cache.
    Apply,
    /// The entries will be sent or inspected, so only their bytes are needed.
    Inspect,
}

/// An entry that is either cached or still has to be read from disk.
pub(super) enum Found {
    Here(Read),
    OnDisk {
        segment: Segment,
        place: Place,
        replica: u64,
        term: u64,
        index: u64,
    },
}

/// Reads the entries in `from..to`, up to `limit` bytes of payload but at least one entry if there
/// is any. This blocks if an entry is not cached.
pub(super) fn read(
    index: &Mutex<Index>,
    replica: u64,
    from: u64,
    to: u64,
    limit: usize,
    why: ReadPurpose,
) -> io::Result<Vec<Read>> {
    fetch_all(find(index, replica, from, to, limit, why)?)
}

/// Returns the entries of `found`, reading from disk each entry that is not cached. This blocks.
pub(super) fn fetch_all(found: Vec<Found>) -> io::Result<Vec<Read>> {
    found.into_iter().map(Found::fetch).collect()
}

/// Like [`fetch_all`], but stops before the first unreadable entry. Fails only if the first entry
/// of `found` is unreadable.
pub(super) fn fetch_some(found: Vec<Found>) -> io::Result<Vec<Read>> {
    let mut all = Vec::with_capacity(found.len());
    for found in found {
        match found.fetch() {
            Ok(read) => all.push(read),
            Err(error) if all.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(all)
}

/// Looks up the entries that [`read`] would return, without accessing the disk.
pub(super) fn find(
    index: &Mutex<Index>,
    replica: u64,
    from: u64,
    to: u64,
    limit: usize,
    why: ReadPurpose,
) -> io::Result<Vec<Found>> {
    let mut index = index.lock();
    let Index {
        replicas,
        segments,
        cache,
        ..
    } = &mut *index;
    let Some(log) = replicas.get(&replica) else {
        return Ok(Vec::new());
    };
    let gone = || io::Error::other("an entry is neither in memory nor on disk");
    let mut all = Vec::new();
    let mut bytes = 0;
    for (at, slot) in log.slots.range(from, to) {
        let mut found = match (cache.get(replica, at), slot.place()) {
            (Some(cached), _) => {
                bytes += cached.payload.len();
                Found::Here(Read {
                    term: slot.term,
                    index: at,
                    form: cached.form,
                    payload: cached.payload.clone(),
                    parsed: None,
                })
            }
            (None, Some(place)) => {
                bytes += usize::try_from(place.size).unwrap_or(usize::MAX);
                let used = segments.get(&place.segment).ok_or_else(gone)?;
                Found::OnDisk {
                    segment: used.segment.clone(),
                    place,
                    replica,
                    term: slot.term,
                    index: at,
                }
            }
            (None, None) => return Err(gone()),
        };
        if bytes > limit && !all.is_empty() {
            break;
        }
        if let (Found::Here(read), ReadPurpose::Apply) = (&mut found, why) {
            read.parsed = cache.take_parsed(replica, at);
        }
        all.push(found);
    }
    Ok(all)
}

impl Found {
    /// Returns the segment to read, or `None` if the entry is cached.
    pub(super) fn segment(&self) -> Option<u64> {
        match self {
            Self::Here(_) => None,
            Self::OnDisk { segment, .. } => Some(segment.number),
        }
    }

    fn fetch(self) -> io::Result<Read> {
        match self {
            Self::Here(read) => Ok(read),
            Self::OnDisk {
                segment,
                place,
                replica,
                term,
                index,
            } => {
                let mut bytes = fetch(&segment, place)?;
                if record::decode(&bytes, segment.salt).is_none()
                    && let Some(right) = bit_flips::corrected(&bytes, segment.salt)
                {
                    bytes = right;
                }
                let record = record::decode(&bytes, segment.salt).filter(|found| {
                    (found.replica, found.term, found.index) == (replica, term, index)
                });
                let form = record.ok_or_else(|| corrupt(&segment, place))?.form;
                let payload = Bytes::from(bytes).slice(record::HEAD..);
                Ok(Read {
                    term,
                    index,
                    form,
                    payload,
                    parsed: None,
                })
            }
        }
    }
}

pub(super) fn corrupt(segment: &Segment, place: Place) -> io::Error {
    let (number, at) = (segment.number, place.offset);
    let text = format!("log segment {number} is corrupt at byte {at}");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Reads the bytes at `place`.
pub(super) fn fetch(segment: &Segment, place: Place) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(place.size).unwrap_or(0)];
    segment
        .file
        .read_exact_at(&mut bytes, u64::from(place.offset))?;
    Ok(bytes)
}
