//! Tests that this release reads what earlier ones wrote: Raft messages, the log, the identity
//! marker and snapshot files. `tests/golden/vN` holds the bytes of format version N.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId};
use fanfare_host::golden::{self, Values};
use fanfare_host::{Disk, MemDisk};
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, ConflictHint, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};

use crate::format::{Part, Reply};
use crate::raft_types::{
    Encoded, Entry, LogId, Membership, SnapshotMeta, StoredMembership, Types, Vote, log_id,
};
use crate::snapshot::WriteSpeed;
use crate::testing::{
    Counter, DIR, GROUP, Numbers, at, commit, files_below, log_options, open_snapshots, put_file,
};
use crate::wal::{Record, RecordKind, Wal};
use crate::{Codec as _, GroupId, Identity, StateMachine as _, format};

type Append = AppendEntriesRequest<Types<Counter>>;

fn values(version: &str, file: &str, now: &Values) -> Values {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    golden::values(&dir.join(version).join(file), now)
}

fn named(rows: impl IntoIterator<Item = (&'static str, Bytes)>) -> Values {
    let owned = |(name, bytes): (&str, Bytes)| (name.to_owned(), bytes.to_vec());
    rows.into_iter().map(owned).collect()
}

fn id(term: u64, index: u64) -> LogId {
    log_id(at(term, index))
}

fn vote(committed: bool) -> Vote {
    let mut vote = Vote::new(7, 3);
    vote.committed = committed;
    vote
}

fn members() -> Membership {
    let voters = |ids: [u64; 3]| BTreeSet::from(ids);
    let joint = vec![voters([1, 2, 3]), voters([2, 3, 4])];
    Membership::new_with_defaults(joint, [9])
}

fn append() -> Append {
    let normal = |number: u64| Encoded {
        bytes: Numbers.encode(&number),
        command: Some(Arc::new(number)),
    };
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(normal(77)),
        EntryPayload::Membership(members()),
    ];
    let entry = |(index, payload)| Entry::<Counter> {
        log_id: id(7, index),
        payload,
    };
    AppendEntriesRequest {
        vote: vote(true),
        prev_log_id: Some(id(6, 40)),
        entries: (41..).zip(payloads).map(entry).collect(),
        leader_commit: Some(id(6, 39)),
    }
}

fn vote_request() -> VoteRequest<Types<Counter>> {
    let mut request = VoteRequest::new(vote(false), Some(id(6, 40)));
    request.leadership_transfer_from = Some(vote(true));
    request
}

/// Encodes every kind of Raft request and response, and the stored structs.
fn frames() -> Values {
    let transfer = TransferLeaderRequest::<Types<Counter>>::new(vote(true), 4, Some(id(6, 40)));
    let granted = VoteResponse::<Types<Counter>>::new(vote(false), Some(id(6, 40)), true);
    let partial = format::streamed_append_response::<Counter>(&Ok(Some(id(7, 41))));
    let higher = Err(AppendError::<Types<Counter>>::HigherVote(vote(true)));
    let stored = StoredMembership::new(Some(id(5, 1)), members());
    named([
        ("append_request", format::append_request(&append())),
        ("append_partial", partial),
        ("append_higher", format::append_response(&higher)),
        ("vote_request", format::vote_request(&vote_request())),
        ("vote_response", format::vote_response(&granted)),
        ("transfer_request", format::transfer_request(&transfer)),
        ("vote", format::vote(&vote(true))),
        (
            "snapshot_head",
            format::snapshot_head(Some(&id(6, 40)), &stored),
        ),
    ])
}

#[test]
fn raft_calls_and_stored_structs_keep_their_encoding() {
    let old = values("v1", "raft_frames.txt", &frames());
    let of = |name: &str| Bytes::from(old[name].clone());
    let read = format::read_append_request::<Counter>(of("append_request"), &Numbers).unwrap();
    let sent = append();
    assert_eq!(
        (read.vote, read.prev_log_id, read.leader_commit),
        (sent.vote, sent.prev_log_id, sent.leader_commit)
    );
    assert_eq!(read.entries.len(), 3);
    let EntryPayload::Normal(command) = &read.entries[1].payload else {
        panic!("no command");
    };
    assert_eq!(**command.command.as_ref().unwrap(), 77);
    let EntryPayload::Membership(found) = &read.entries[2].payload else {
        panic!("no members");
    };
    assert_eq!(*found, members());
    let request = format::read_vote_request::<Counter>(of("vote_request"), vote(true)).unwrap();
    assert_eq!(request, vote_request());
    let granted = format::read_vote_response::<Counter>(of("vote_response")).unwrap();
    assert!(granted.vote_granted);
    assert_eq!(format::read_vote(&of("vote")).unwrap(), vote(true));
    let head = format::read_snapshot_head(of("snapshot_head")).unwrap();
    assert_eq!(head.last_log_id, Some(id(6, 40)));
    assert_eq!(head.last_membership.membership(), &members());
    // Nodes of different releases communicate, so the encoding must stay identical.
    assert_eq!(old, frames());
}

#[test]
fn a_success_and_a_conflict_are_encoded_without_a_position() {
    let (log_id, last) = (id(6, 40), Some(id(7, 41)));
    let conflict = |hint| Err(AppendError::Conflict { log_id, hint });
    let hinted = conflict(Some(ConflictHint::new(vec![id(5, 30)])));
    for (sent, bytes, read) in [
        (Ok(last), [1, 0], Ok(last)),
        (hinted, [1, 2], conflict(None)),
    ] {
        let body = format::append_response::<Counter>(&sent);
        assert_eq!(body, bytes[..]);
        assert_eq!(
            format::read_append_response(body, Some(log_id), last),
            Ok(read)
        );
    }
}

/// Returns every kind of reply to a snapshot.
fn replies() -> [(&'static str, Reply); 5] {
    [
        ("reply_busy", Reply::Busy),
        ("reply_corrupt", Reply::Corrupt("bad".to_owned())),
        ("reply_done", Reply::Done(vote(true))),
        ("reply_taken", Reply::Taken(65_536)),
        ("reply_working", Reply::Working),
    ]
}

/// Encodes the messages of a snapshot transfer: offers, chunks and replies.
fn transfers() -> Values {
    let parts = [
        ("offer", format::offer(&vote(true), &meta(), 70_000)),
        ("chunk", format::chunk(GROUP, 65_536, b"some bytes")),
        ("chunk_of_metadata", format::chunk(GroupId::Meta, 0, b"")),
    ];
    let replies = replies().map(|(name, reply)| (name, format::reply(&reply)));
    named(parts.into_iter().chain(replies))
}

#[test]
fn snapshot_transfer_messages_keep_their_encoding() {
    let old = values("v1", "transfers.txt", &transfers());
    assert_eq!(old, transfers());
    let of = |name: &str| Bytes::from(old[name].clone());
    let Part::Offer {
        vote: by,
        meta: offered,
        length,
    } = format::read_part(of("offer")).unwrap()
    else {
        panic!("no offer");
    };
    assert_eq!((by, length), (vote(true), 70_000));
    assert_eq!(offered.last_log_id, meta().last_log_id);
    assert_eq!(offered.last_membership, meta().last_membership);
    let Part::Chunk { group, at, bytes } = format::read_part(of("chunk")).unwrap() else {
        panic!("no chunk");
    };
    assert_eq!((group, at, &bytes[..]), (5, 65_536, &b"some bytes"[..]));
    for (name, reply) in replies() {
        assert_eq!(format::read_reply(of(name)).unwrap(), reply);
    }
}

const SEGMENT: u64 = 4_096;

/// Returns a directory's files by name, without their trailing zeros.
fn files(disk: &dyn Disk) -> Values {
    let whole = |(path, mut bytes): (PathBuf, Vec<u8>)| {
        let end = bytes.iter().rposition(|b| *b != 0).map_or(0, |at| at + 1);
        bytes.truncate(end);
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        (name, bytes)
    };
    let mut all = files_below(disk, Path::new(DIR));
    all.retain(|(path, _)| path.extension().is_none_or(|end| end != "lock"));
    all.into_iter().map(whole).collect()
}

/// Creates a disk with these files, each padded to at least `length` bytes.
fn disk_of(files: &Values, length: u64) -> MemDisk {
    let disk = MemDisk::new();
    for (name, bytes) in files {
        let mut bytes = bytes.clone();
        bytes.resize(bytes.len().max(usize::try_from(length).unwrap()), 0);
        put_file(&disk, &Path::new(DIR).join(name), &bytes);
    }
    disk
}

fn open(disk: MemDisk) -> Wal {
    Wal::open(Arc::new(disk), Path::new(DIR), log_options(SEGMENT)).unwrap()
}

/// Writes every kind of record, across two segments.
fn write_log(disk: &MemDisk) {
    let mut wal = open(disk.clone());
    let mut commit = |replica, records| commit(&mut wal, replica, records).unwrap();
    let entry = |term, index| Record::entry(term, index, 1, vec![b'x'; 300].into());
    commit(1, (0..8).map(|index| entry(1, index)).collect());
    commit(2, vec![Record::vote(Bytes::from_static(b"a vote"))]);
    commit(
        1,
        vec![Record::new(RecordKind::Truncation, 0, 6), entry(2, 6)],
    );
    commit(2, vec![entry(3, 0), entry(3, 1)]);
    commit(3, vec![entry(1, 0)]);
    commit(1, vec![Record::new(RecordKind::Purge, 1, 2)]);
    commit(1, vec![Record::committed(Some(at(1, 5)))]);
    commit(3, vec![Record::new(RecordKind::Removal, 0, 0)]);
    wal.mark_durable().unwrap();
}

#[test]
fn every_kind_of_log_record_keeps_its_encoding() {
    let written = MemDisk::new();
    write_log(&written);
    let old = values("v1", "log.txt", &files(&written));
    let wal = open(disk_of(&old, SEGMENT));
    let terms = |replica| -> Vec<(u64, u64)> {
        let read = wal.read(replica, 0, u64::MAX, usize::MAX).unwrap();
        assert!(read.iter().all(|entry| entry.payload.len() == 300));
        read.iter().map(|entry| (entry.index, entry.term)).collect()
    };
    assert_eq!(terms(1), [(3, 1), (4, 1), (5, 1), (6, 2)]);
    assert_eq!(terms(2), [(0, 3), (1, 3)]);
    assert_eq!(wal.replicas(), [1, 2]);
    let extent = wal.extent(1);
    assert_eq!(extent.purged, Some(at(1, 2)));
    assert_eq!(extent.committed, Some(at(1, 5)));
    let vote = wal.extent(2).vote;
    assert_eq!(vote.as_deref(), Some(&b"a vote"[..]));
}

#[test]
fn the_directory_marker_keeps_its_encoding() {
    let (cluster, node, id) = (ClusterId(0xC0FFEE << 64), NodeId(3), DiskId(77 << 90));
    let written = MemDisk::new();
    let marker = Identity::create(&written, Path::new(DIR), cluster, node, id).unwrap();
    marker.next_generation(&written, Path::new(DIR)).unwrap();
    let old = values("v1", "marker.txt", &files(&written));
    let read = Identity::read(&disk_of(&old, 0), Path::new(DIR)).unwrap();
    let generation = Generation(1);
    assert_eq!(
        read,
        Identity {
            cluster,
            node,
            disk: id,
            generation
        }
    );
    assert_eq!(old, files(&written));
}

fn meta() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(id(6, 9)),
        last_membership: StoredMembership::new(Some(id(5, 1)), members()),
    }
}

fn counter() -> Counter {
    Counter::of((0..10).map(|n| n * 1_000))
}

#[test]
fn the_snapshot_file_keeps_its_encoding() {
    let written = MemDisk::new();
    let snapshots = open_snapshots(&written).unwrap();
    let mut state = counter().freeze();
    let speed = WriteSpeed::Unthrottled;
    snapshots.write(&meta(), state.as_mut(), speed).unwrap();
    let old = values("v1", "snapshot.txt", &files(&written));
    let snapshots = open_snapshots(&disk_of(&old, 0)).unwrap();
    let file = snapshots.current().unwrap();
    assert_eq!(file.meta.last_log_id, meta().last_log_id);
    assert_eq!(file.meta.last_membership, meta().last_membership);
    let mut restored = Counter::default();
    file.restore(&mut restored).unwrap();
    assert_eq!(restored.numbers(), counter().numbers());
}
