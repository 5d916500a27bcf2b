//! Inspects and verifies the data directory of a stopped node, without changing it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use fanfare_core::id::{ReplicaId, Term};
use fanfare_host::Disk;

use crate::dirs::{name, parse};
use crate::lost::{LOST_FILE, LostReplicas, QUARANTINE, UNKNOWN};
use crate::markers::Dirs;
use crate::snapshot::SnapshotFile;
use crate::wal::{SegmentReport, survey};
use crate::{GroupId, Identity, IdentityError, LogPosition, OpenError, format};

/// The contents of a data directory, and the problems found in it.
#[derive(Debug)]
pub struct Report {
    /// This is `None` if no node has used the directory yet, or if the marker is unusable, in which
    /// case a fault explains why.
    pub marker: Option<Identity>,
    pub replicas: Vec<ReplicaReport>,
    pub segments: Vec<SegmentReport>,
    /// The files that earlier starts quarantined, with their sizes in bytes.
    pub quarantine: Vec<(PathBuf, u64)>,
    /// The replicas that were set aside because no view listed them, with their sizes in bytes.
    pub unknown: Vec<(PathBuf, u64)>,
    /// The problems found. This is empty if the directory is healthy.
    pub faults: Vec<Fault>,
}

/// The stored state of one replica.
#[derive(Clone, Debug)]
pub struct ReplicaReport {
    pub group: GroupId,
    pub replica: ReplicaId,
    /// The term of its vote, the candidate, and whether that candidate won.
    pub vote: Option<(Term, ReplicaId, bool)>,
    pub first: Option<u64>,
    pub last: Option<LogPosition>,
    /// The last entry recorded as committed. Later entries may be committed too.
    pub committed: Option<LogPosition>,
    /// The last entry in the snapshot, and the size of the snapshot file.
    pub snapshot: Option<(Option<LogPosition>, u64)>,
    /// The replica's directory and the first block of its snapshot, which may list files there.
    pub checkpoint: Option<(PathBuf, bytes::Bytes)>,
    /// The number of log bytes that the replica still needs.
    pub bytes: u64,
    /// Whether its data is corrupt. A lost replica never runs again, and the cluster replaces it.
    pub lost: bool,
}

/// A problem in the data directory, with advice on how to fix it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub path: PathBuf,
    pub offset: Option<u64>,
    pub what: String,
    pub advice: String,
}

impl Fault {
    fn new(path: &Path, what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            path: path.to_path_buf(),
            offset: None,
            what: what.into(),
            advice: advice.into(),
        }
    }
}

const REPLACE_ADVICE: &str = "the node cannot start like this: replace it. Start an empty node under another name, \
                       and once it has joined run `fanfare cluster replace OLD NEW`; keep this directory \
                       until then";
const START_ADVICE: &str = "start the node: it sets the file aside, and the cluster copies the affected replicas \
                     from the other nodes. If there are none, as in a cluster of one node, copy the directory \
                     first: data that only this node has will be lost";

/// Inspects the data directory `dir`, which must not be in use. Fails if the disk cannot be read or
/// a newer version wrote the data. This blocks.
pub fn inspect(disk: &dyn Disk, dir: &Path) -> Result<Report, OpenError> {
    let mut faults = Vec::new();
    let (homes, of_log) = (dir.join("replicas"), dir.join("log"));
    let (marker, no_marker) = match Identity::read(disk, dir) {
        Ok(marker) => (Some(marker), None),
        Err(IdentityError::Newer { path, found, known }) => {
            return Err(OpenError::Newer { path, found, known });
        }
        // A permission or read error is not corruption, so return it instead of reporting a fault.
        Err(IdentityError::Disk { path, source }) => return Err(OpenError::Disk { path, source }),
        Err(error) => (None, Some(error)),
    };
    let dirs = Dirs {
        log: &of_log,
        replicas: &homes,
    };
    if let Some(Err(why)) = marker.as_ref().map(|marker| dirs.verify(disk, marker)) {
        let what = "some of its parts are not the ones that the node used last";
        faults.push(Fault::new(dir, what, why.to_string()));
    }
    let paths = list(disk, &homes).map_err(OpenError::at(&homes))?;
    let here = paths.into_iter();
    let here = here.filter_map(|path| Some((parse(&path)?, path)));
    let here: BTreeMap<(GroupId, ReplicaId), PathBuf> = here.collect();
    let mut lost = BTreeSet::new();
    for (id, path) in &here {
        let files = list(disk, path).map_err(OpenError::at(path))?;
        if files.contains(&path.join(LOST_FILE)) {
            lost.insert(id.1.0);
        }
    }
    let found = survey(disk, &of_log, &lost)?;
    // A node that started but never joined a cluster leaves a log with no records.
    let unused = here.is_empty() && found.replicas.is_empty() && found.bad.is_empty();
    match &no_marker {
        Some(IdentityError::Missing { .. }) if unused => {}
        Some(error) => {
            let advice = marker_advice(disk, dir, &of_log);
            faults.push(Fault::new(&dir.join("identity"), error.to_string(), advice));
        }
        None => {}
    }
    let of_meta = |replica: &u64| here.contains_key(&(GroupId::Meta, ReplicaId(*replica)));
    let suspects = found.suspects.as_ref();
    let recoverable = suspects.is_some_and(|suspects| !suspects.iter().any(of_meta));
    for bad in &found.bad {
        let advice = if recoverable {
            START_ADVICE
        } else {
            REPLACE_ADVICE
        };
        let whose = match &found.suspects {
            None => "; it is not known which replicas had records there".to_owned(),
            Some(some) if some.is_empty() => "; no replica has lost anything".to_owned(),
            Some(some) => format!("; replicas that may have lost records: {some:?}"),
        };
        let what = format!("{}{whose}", bad.what);
        faults.push(Fault {
            offset: Some(bad.from),
            ..Fault::new(&bad.path, what, advice)
        });
    }

    let mut replicas = Vec::new();
    for ((group, replica), home) in &here {
        let is_lost = lost.contains(&replica.0);
        let extent = found.replicas.get(&replica.0).cloned().unwrap_or_default();
        let after = extent.purged.map_or(0, |at| at.index + 1);
        let mut facts = ReplicaReport {
            group: *group,
            replica: *replica,
            vote: None,
            first: (extent.last > extent.purged).then_some(after),
            last: extent.last,
            committed: extent.committed,
            snapshot: None,
            checkpoint: None,
            bytes: found.live.get(&replica.0).copied().unwrap_or(0),
            lost: is_lost,
        };
        let advice = match group {
            GroupId::Meta => REPLACE_ADVICE,
            GroupId::Shard(_) => START_ADVICE,
        };
        match extent.vote.as_ref().map(format::read_vote).transpose() {
            Ok(vote) => {
                facts.vote = vote.map(|vote| {
                    let voted = ReplicaId(vote.leader_id.voted_for);
                    (Term(vote.leader_id.term), voted, vote.committed)
                });
            }
            Err(error) => {
                let what = format!("the vote of {}: {error}", name(*group, *replica));
                faults.push(Fault::new(&of_log, what, advice));
            }
        }
        let files = list(disk, home).map_err(OpenError::at(home))?;
        let is_snapshot = |path: &PathBuf| path.extension().is_some_and(|end| end == "snapshot");
        if let Some(path) = files.into_iter().rfind(is_snapshot) {
            match SnapshotFile::open(disk, path.clone()) {
                Ok(file) => {
                    let last = file.meta.last_log_id;
                    let last = last.map(|id| crate::raft_types::position(&id));
                    facts.snapshot = Some((last, file.length));
                    let first = file.first_block().map_err(OpenError::at(&path))?;
                    facts.checkpoint = first.map(|block| (home.clone(), block));
                }
                Err(error) => faults.push(Fault::new(&path, error.to_string(), advice)),
            }
        }
        let reached = facts.snapshot.and_then(|(last, _)| last).map(|at| at.index);
        let known_bad = is_lost || faults.iter().any(|fault| fault.path.starts_with(home));
        if extent.purged.is_some_and(|at| reached < Some(at.index)) && !known_bad {
            let what = "the log was shortened, and the checkpoint that should replace that part is missing";
            faults.push(Fault::new(home, what, advice));
        }
        replicas.push(facts);
    }
    if !here.keys().any(|(group, _)| *group == GroupId::Meta) && marker.is_some() {
        let what = "there is no replica of the metadata group here";
        faults.push(Fault::new(&homes, what, REPLACE_ADVICE));
    }
    Ok(Report {
        marker,
        replicas,
        segments: found.segments,
        quarantine: sizes(disk, &dir.join(QUARANTINE))?,
        unknown: sizes(disk, &dir.join(UNKNOWN))?,
        faults,
    })
}

/// Returns advice on restoring a missing or corrupt marker.
fn marker_advice(disk: &dyn Disk, dir: &Path, log: &Path) -> String {
    match Identity::read(disk, log) {
        Ok(_) => format!(
            "the log has a copy of it: restore it with `cp {} {}`, then start the node",
            log.join("identity").display(),
            dir.join("identity").display()
        ),
        Err(_) => format!(
            "restore it from any backup of this directory, however old, and start the node; without a backup, \
             {REPLACE_ADVICE}"
        ),
    }
}

/// Lists a directory, treating a missing one as empty.
fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

fn sizes(disk: &dyn Disk, dir: &Path) -> Result<Vec<(PathBuf, u64)>, OpenError> {
    let failed = OpenError::at(dir);
    let entries = list(disk, dir).map_err(failed)?;
    let entries = entries.into_iter();
    let sized = entries.map(|path| LostReplicas::bytes(disk, &path).map(|bytes| (path, bytes)));
    sized.collect::<io::Result<_>>().map_err(failed)
}
