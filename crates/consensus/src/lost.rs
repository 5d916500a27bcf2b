//! Tracks this node's lost replicas, whose data can no longer be trusted.
//!
//! A file in the replica's directory marks it as lost. Corrupt files are quarantined, never
//! deleted. Replacing the replica is the caller's job.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_core::id::ReplicaId;
use fanfare_core::injected::bug;
use fanfare_host::{Disk, Open};
use parking_lot::Mutex;

use crate::dirs::parse;
use crate::disk::create_dir;
use crate::wal::bit_flips::correct_bit_flips;
use crate::wal::quarantine::{free_name, set_aside};
use crate::wal::{Job, Record, RecordKind, Wal, WalOptions, survey};
use crate::{GroupId, Metrics, OpenError, snapshot};

/// The name of the file that marks a replica as lost.
pub(crate) const LOST_FILE: &str = "lost";
/// The subdirectory of the data directory that holds corrupt files.
pub(crate) const QUARANTINE: &str = "quarantine";

/// The subdirectory that holds replicas which no view lists.
pub(crate) const UNKNOWN: &str = "unknown";

type Reasons = BTreeMap<(GroupId, ReplicaId), String>;

/// The lost replicas of one store. Clones share the same state.
#[derive(Clone)]
pub(crate) struct LostReplicas {
    disk: Arc<dyn Disk>,
    replicas: PathBuf,
    quarantine: PathBuf,
    unknown: PathBuf,
    known: Arc<Mutex<Reasons>>,
    metrics: Arc<Metrics>,
}

impl LostReplicas {
    /// Loads the replicas in `dir` that were previously marked as lost. This blocks.
    pub(crate) fn open(disk: Arc<dyn Disk>, dir: &Path, metrics: Arc<Metrics>) -> io::Result<Self> {
        let replicas = dir.join("replicas");
        let mut known = Reasons::new();
        for path in disk.list(&replicas)? {
            let Some(id) = parse(&path) else { continue };
            match disk.open(&path.join(LOST_FILE), Open::Read) {
                Ok(_) => drop(known.insert(id, "this was found at an earlier start".to_owned())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        metrics.replicas_lost.set(known.len() as u64);
        Ok(Self {
            disk,
            metrics,
            replicas,
            quarantine: dir.join(QUARANTINE),
            unknown: dir.join(UNKNOWN),
            known: Arc::new(Mutex::new(known)),
        })
    }

    /// Returns the size of a file, or the total size of a directory's files. This blocks.
    pub(crate) fn bytes(disk: &dyn Disk, path: &Path) -> io::Result<u64> {
        let Ok(inside) = disk.list(path) else {
            return disk.open(path, Open::Read)?.len();
        };
        inside.iter().map(|path| Self::bytes(disk, path)).sum()
    }

    pub(crate) fn all(&self) -> Vec<(GroupId, ReplicaId)> {
        self.known.lock().keys().copied().collect()
    }

    /// Returns the reason why the replica is lost, or `None` if it is not.
    pub(crate) fn why(&self, group: GroupId, replica: ReplicaId) -> Option<String> {
        self.known.lock().get(&(group, replica)).cloned()
    }

    /// Forgets a replica whose files have all been removed.
    pub(crate) fn forget(&self, group: GroupId, replica: ReplicaId) {
        let mut known = self.known.lock();
        known.remove(&(group, replica));
        self.metrics.replicas_lost.set(known.len() as u64);
    }

    fn dir(&self, group: GroupId, replica: ReplicaId) -> PathBuf {
        self.replicas.join(crate::dirs::name(group, replica))
    }

    /// Durably marks a replica as lost, so that it never runs again. This blocks.
    pub(crate) fn mark(&self, group: GroupId, replica: ReplicaId, why: &str) -> io::Result<()> {
        let dir = self.dir(group, replica);
        match self.disk.open(&dir.join(LOST_FILE), Open::Create) {
            Ok(file) => {
                file.write_all_at(why.as_bytes(), 0)?;
                file.sync()?;
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        self.disk.sync_dir(&dir)?;
        let mut known = self.known.lock();
        known.insert((group, replica), why.to_owned());
        self.metrics.replicas_lost.set(known.len() as u64);
        drop(known);
        tracing::error!(?group, %replica, why, "a replica is lost and will be copied again");
        Ok(())
    }

    /// Marks a shard replica with an unusable snapshot as lost, and quarantines its snapshots. This
    /// blocks.
    pub(crate) fn mark_and_quarantine(
        &self,
        group: GroupId,
        replica: ReplicaId,
        why: &str,
    ) -> io::Result<()> {
        self.mark(group, replica, why)?;
        self.set_snapshots_aside(group, replica)
    }

    /// Moves all snapshots of a replica to the quarantine directory. This blocks.
    pub(crate) fn set_snapshots_aside(&self, group: GroupId, replica: ReplicaId) -> io::Result<()> {
        let dir = self.dir(group, replica);
        let name = crate::dirs::name(group, replica);
        for path in snapshot::paths(self.disk.as_ref(), &dir)? {
            create_dir(self.disk.as_ref(), &self.quarantine)?;
            let file = path.file_name().unwrap_or_default().to_string_lossy();
            let wanted = self.quarantine.join(format!("{name}-{file}"));
            let aside = free_name(self.disk.as_ref(), &self.quarantine, &wanted)?;
            self.disk.rename(&path, &aside)?;
            self.disk.sync_dir(&self.quarantine)?;
            self.disk.sync_dir(&dir)?;
            self.metrics.set_aside.inc();
            tracing::error!(path = %aside.display(), "a damaged checkpoint is set aside");
        }
        Ok(())
    }

    /// Moves a replica's files to a directory of the same name under `unknown`. This blocks.
    pub(crate) fn put_aside(&self, group: GroupId, replica: ReplicaId) -> io::Result<PathBuf> {
        let (disk, from) = (self.disk.as_ref(), self.dir(group, replica));
        create_dir(disk, &self.unknown)?;
        let to = free_name(disk, &self.unknown, &from)?;
        create_dir(disk, &to)?;
        for path in disk.list(&from)? {
            let name = path.file_name().unwrap_or_default();
            // Injected bug: an unknown replica is deleted instead of being set aside.
            if bug("B15") {
                disk.remove(&path)?;
                continue;
            }
            disk.rename(&path, &to.join(name))?;
        }
        disk.sync_dir(&to)?;
        disk.remove_dir(&from)?;
        disk.sync_dir(&self.replicas)?;
        self.forget(group, replica);
        self.metrics.set_aside.inc();
        Ok(to)
    }

    /// Opens the log in `dir`, recovering from corruption where possible. This blocks.
    ///
    /// Single flipped bits are corrected first. If corruption remains, the shard replicas that may
    /// have had records in the corrupt ranges are marked as lost, the segments are quarantined, and
    /// the other replicas continue.
    ///
    /// Fails, with no further change, if the affected replicas cannot be identified or may include
    /// the metadata replica.
    pub(crate) fn open_log(&self, dir: &Path, mut options: WalOptions) -> Result<Wal, OpenError> {
        options.lost = self.all().iter().map(|(_, replica)| replica.0).collect();
        let disk = Arc::clone(&self.disk);
        let refused = match Wal::open(Arc::clone(&disk), dir, options.clone()) {
            Err(refused @ OpenError::Corrupt { .. }) => refused,
            done => return done,
        };
        let OpenError::Corrupt { path, offset, what } = &refused else {
            return Err(refused);
        };
        let failed = OpenError::at(dir);
        let beyond = |why: &str| OpenError::Beyond {
            path: path.clone(),
            offset: *offset,
            what: what.clone(),
            why: why.to_owned(),
        };
        let mut found = survey(disk.as_ref(), dir, &options.lost)?;
        let corrected_bits = correct_bit_flips(disk.as_ref(), dir, &found.bad).map_err(failed)?;
        if corrected_bits > 0 {
            self.metrics.flipped_bits.add(corrected_bits);
            match Wal::open(Arc::clone(&disk), dir, options.clone()) {
                Err(OpenError::Corrupt { .. }) => {}
                done => return done,
            }
            found = survey(disk.as_ref(), dir, &options.lost)?;
        }
        let Some(suspects) = found.suspects else {
            return Err(beyond("it is not known which replicas had records there"));
        };
        if found.bad.is_empty() && suspects.is_empty() {
            return Err(refused);
        }
        let here: Vec<(GroupId, ReplicaId)> = disk
            .list(&self.replicas)
            .map_err(failed)?
            .iter()
            .filter_map(|path| parse(path))
            .filter(|(_, replica)| suspects.contains(&replica.0))
            .collect();
        if here.iter().any(|(group, _)| *group == GroupId::Meta) {
            let why = "the metadata group may have had records there";
            return Err(beyond(why));
        }
        for (group, replica) in &here {
            self.mark(*group, *replica, &refused.to_string())
                .map_err(failed)?;
        }
        let aside = set_aside(disk.as_ref(), dir, &self.quarantine, &found.bad).map_err(failed)?;
        for path in aside {
            self.metrics.set_aside.inc();
            tracing::error!(path = %path.display(), why = %refused, "a segment of the log is set aside");
        }
        options.lost.extend(&suspects);
        let mut wal = Wal::open(disk, dir, options)?;
        // An affected replica without a directory was already removed, so drop its remaining
        // records from the log too.
        let gone: BTreeSet<u64> = here.iter().map(|(_, replica)| replica.0).collect();
        for replica in suspects.difference(&gone) {
            let mut job = Job::new(*replica, vec![Record::new(RecordKind::Removal, 0, 0)]);
            wal.stage(&mut job);
            wal.commit(&[job]).map_err(failed)?;
        }
        Ok(wal)
    }
}

#[cfg(test)]
mod tests;
