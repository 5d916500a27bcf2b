//! A reference model of the log, and a generator of random workloads with the expected state after
//! each record.

use std::collections::BTreeMap;

use bytes::Bytes;
use fanfare_host::{Rng, SeededRng};

use crate::LogPosition;
use crate::testing::at as position;
use crate::wal::{Record, RecordKind, Wal};

/// The logical contents of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::wal) struct LogModel(BTreeMap<u64, Replica>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Replica {
    /// The term and payload of each entry, by index.
    entries: BTreeMap<u64, (u64, Bytes)>,
    purged: Option<LogPosition>,
    committed: Option<LogPosition>,
    vote: Option<Bytes>,
}

impl Replica {
    fn last(&self) -> Option<LogPosition> {
        let last = self.entries.last_key_value();
        let last = last.map(|(index, (term, _))| position(*term, *index));
        last.or(self.purged)
    }
}

impl LogModel {
    /// Reads the contents of an open log.
    pub(in crate::wal) fn of(wal: &Wal) -> Self {
        let replica = |id: u64| {
            let found = wal.read(id, 0, u64::MAX, usize::MAX).unwrap();
            let extent = wal.extent(id);
            let replica = Replica {
                entries: found
                    .into_iter()
                    .map(|read| (read.index, (read.term, read.payload)))
                    .collect(),
                purged: extent.purged,
                committed: extent.committed,
                vote: extent.vote,
            };
            assert_eq!(extent.last, replica.last(), "replica {id}");
            (id, replica)
        };
        Self(wal.replicas().into_iter().map(replica).collect())
    }

    fn take(&mut self, id: u64, record: &Record) {
        let at = position(record.term, record.index);
        if record.kind == RecordKind::Removal {
            self.0.remove(&id);
            return;
        }
        let replica = self.0.entry(id).or_default();
        match record.kind {
            RecordKind::Entry => {
                let entry = (record.term, record.payload.clone());
                replica.entries.insert(record.index, entry);
            }
            RecordKind::Vote => replica.vote = Some(record.payload.clone()),
            RecordKind::Truncation => drop(replica.entries.split_off(&record.index)),
            RecordKind::Purge => {
                replica.purged = replica.purged.max(Some(at));
                replica.entries = replica.entries.split_off(&(record.index + 1));
            }
            RecordKind::Committed => replica.committed = (record.form != 0).then_some(at),
            RecordKind::Mark | RecordKind::Removal | RecordKind::Roster => unreachable!(),
        }
    }
}

/// Records that are committed together.
pub(in crate::wal) type Step = Vec<(u64, Vec<Record>)>;

/// A sequence of writes by several replicas, and the expected log contents after each record.
pub(in crate::wal) struct WriteScript {
    pub(in crate::wal) steps: Vec<Step>,
    /// The expected contents, starting with the empty log.
    pub(in crate::wal) states: Vec<LogModel>,
}

impl WriteScript {
    /// Generates a workload of `steps` commits. Replicas are truncated, purged and removed, and a
    /// removed replica is replaced with a new id.
    pub(in crate::wal) fn new(seed: u64, steps: usize) -> Self {
        let rng = SeededRng::new(seed);
        let mut ids = [1, 2, 3];
        let mut next = 4;
        let mut script = Self {
            steps: Vec::new(),
            states: vec![LogModel::default()],
        };
        for _ in 0..steps {
            let step = (0..=rng.below(2)).map(|_| {
                let which = usize::try_from(rng.below(3)).unwrap();
                let id = ids[which];
                let mut now = script.states.last().unwrap().clone();
                let records = write(&rng, now.0.get(&id));
                if records
                    .iter()
                    .any(|record| record.kind == RecordKind::Removal)
                {
                    (ids[which], next) = (next, next + 1);
                }
                for record in &records {
                    now.take(id, record);
                    script.states.push(now.clone());
                }
                (id, records)
            });
            let step = step.collect();
            script.steps.push(step);
        }
        script
    }
}

/// Generates a replica's next records.
fn write(rng: &SeededRng, replica: Option<&Replica>) -> Vec<Record> {
    let nothing = Replica::default();
    let replica = replica.unwrap_or(&nothing);
    let last = replica.last();
    let (term, next) = last.map_or((1, 0), |last| (last.term.0, last.index + 1));
    let entries = |term: u64, from: u64| -> Vec<Record> {
        let entry = |index| {
            let size = usize::try_from(rng.below(120)).unwrap();
            let payload = Bytes::from(vec![u8::try_from(index % 251).unwrap(); size]);
            Record::entry(term, index, 1, payload)
        };
        (from..=from + rng.below(3)).map(entry).collect()
    };
    let floor = replica
        .committed
        .max(replica.purged)
        .map_or(0, |at| at.index + 1);
    let some_entry = |rng: &SeededRng| {
        let nth = usize::try_from(rng.below(replica.entries.len().max(1) as u64)).unwrap();
        let (index, (term, _)) = replica.entries.iter().nth(nth)?;
        Some(position(*term, *index))
    };
    match (rng.below(12), some_entry(rng)) {
        (0 | 1, _) => vec![Record::vote(Bytes::from(
            rng.next_u64().to_le_bytes().to_vec(),
        ))],
        (2 | 3, Some(_)) if floor < next => {
            let from = floor + rng.below(next - floor);
            let mut records = vec![Record::new(RecordKind::Truncation, 0, from)];
            records.extend(entries(term + 1, from));
            records
        }
        (4 | 5, Some(at)) if replica.committed >= Some(at) => {
            vec![Record::new(RecordKind::Purge, at.term.0, at.index)]
        }
        (6 | 7, Some(at)) if replica.committed < Some(at) => vec![Record::committed(Some(at))],
        (8, _) if rng.below(4) == 0 => vec![Record::new(RecordKind::Removal, 0, 0)],
        _ => entries(term, next),
    }
}
