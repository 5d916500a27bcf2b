//! Tests a corrupt store: shard replicas are lost individually, the metadata replica is never
//! touched, and a lost replica stays lost until it is removed.

use bytes::Bytes;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ShardId};
use fanfare_host::{MemDisk, RealClock, Tasks};

use super::*;
use crate::disk::is_bad_data;
use crate::testing::{
    Counter, DIR, LOG, Numbers, TestNetwork, append, bytes_of, files_below, open_store, put_file,
};
use crate::{Group, GroupConfig, GroupDeps, Identity, RaftServer, StartError, Store, inspect};

fn shard(replica: u64) -> (GroupId, ReplicaId) {
    let number = u32::try_from(replica).unwrap();
    (GroupId::Shard(ShardId(number)), ReplicaId(replica))
}

const META: (GroupId, ReplicaId) = (GroupId::Meta, ReplicaId(1));

/// Creates a closed store with metadata replica 1 and shard replicas 2 to 4. Each entry's payload
/// names its replica.
async fn stopped() -> MemDisk {
    let disk = MemDisk::new();
    let store = open_store(&disk).unwrap();
    for (group, replica) in [META, shard(2), shard(3), shard(4)] {
        store.snapshots(group, replica).unwrap();
        for index in 0..4 {
            let payload = Bytes::from(format!("payload of {replica}"));
            let record = Record::entry(1, index, 1, payload);
            assert!(append(&store, replica.0, vec![record]).await);
        }
    }
    store.close().await;
    // Opening it again appends a durability mark after all records.
    open_store(&disk).unwrap().close().await;
    disk
}

/// Flips two bits in the first payload of `replica`. A second call undoes the change.
fn flip(disk: &MemDisk, replica: u64) {
    change(disk, replica, 3);
}

fn change(disk: &MemDisk, replica: u64, bits: u8) {
    let path = Path::new("/data/log/0000000001.wal");
    let file = disk.open(path, Open::Write).unwrap();
    let bytes = bytes_of(disk, path);
    let payload = format!("ayload of {replica}");
    let mut windows = bytes.windows(payload.len());
    let at = windows.position(|w| w == payload.as_bytes()).unwrap() - 1;
    file.write_all_at(&[bytes[at] ^ bits], at as u64).unwrap();
}

fn last_entries(store: &Store) -> Vec<Option<u64>> {
    (1..=4)
        .map(|id| store.log().extent(id).last.map(|at| at.index))
        .collect()
}

async fn start(
    store: &Store,
    (group, replica): (GroupId, ReplicaId),
) -> Result<Group<Counter>, StartError> {
    let config = GroupConfig::new(group, replica);
    let deps = GroupDeps {
        store: store.clone(),
        server: RaftServer::new(),
        wire: Arc::new(TestNetwork::default()),
        clock: Arc::new(RealClock::new()),
        tasks: Tasks::default(),
    };
    Group::start(config, &deps, Counter::default(), Arc::new(Numbers)).await
}

#[tokio::test(start_paused = true)]
async fn corruption_marks_the_affected_shard_replica_as_lost_until_it_is_removed() {
    let disk = stopped().await;
    flip(&disk, 3);
    for round in 0..2 {
        let store = open_store(&disk).unwrap();
        assert_eq!(store.lost(), [shard(3)], "round {round}");
        assert_eq!(last_entries(&store), [Some(3), Some(3), None, Some(3)]);
        let refused = start(&store, shard(3)).await.map(drop);
        assert!(matches!(refused, Err(StartError::Lost(_))), "{refused:?}");
        store.close().await;
    }
    let aside = disk.list(Path::new("/data/quarantine")).unwrap();
    assert_eq!(aside, [Path::new("/data/quarantine/0000000001.wal")]);
    let store = open_store(&disk).unwrap();
    let (group, replica) = shard(3);
    store.remove(group, replica).await.unwrap();
    assert_eq!(store.lost(), []);
    store.close().await;
    let store = open_store(&disk).unwrap();
    assert_eq!(
        (store.lost(), store.replicas().unwrap()),
        (vec![], vec![META, shard(2), shard(4)])
    );
    assert_eq!(last_entries(&store), [Some(3), Some(3), None, Some(3)]);
    store.close().await;
    assert_eq!(disk.list(Path::new("/data/quarantine")).unwrap(), aside);
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_log_became_corrupt_while_running_cannot_seed_a_repair() {
    let store = open_store(&stopped().await).unwrap();
    let (group, replica) = shard(3);
    assert_eq!(store.last_entry(replica).map(|at| at.index), Some(3));
    store.losses().mark(group, replica, "bad bytes").unwrap();
    assert_eq!(store.last_entry(replica), None);
    store.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_flipped_bit_loses_no_data() {
    let disk = stopped().await;
    let before = files_below(&disk, Path::new(LOG));
    // This includes the metadata replica.
    for replica in 1..=3 {
        change(&disk, replica, 2);
    }
    let store = open_store(&disk).unwrap();
    assert_eq!(store.lost(), []);
    assert_eq!(last_entries(&store), [Some(3); 4]);
    store.close().await;
    let after = files_below(&disk, Path::new(LOG));
    let marks = |bytes: &[u8]| bytes.iter().filter(|byte| **byte != 0).count();
    assert!(before[0].1.starts_with(&after[0].1[..400]), "as it was");
    assert!(marks(&after[0].1) >= marks(&before[0].1));
    assert!(disk.list(Path::new("/data/quarantine")).is_err());
}

#[tokio::test(start_paused = true)]
async fn the_other_files_of_a_lost_replica_stay_until_it_is_removed() {
    let disk = stopped().await;
    flip(&disk, 3);
    let store = open_store(&disk).unwrap();
    // The other replicas keep writing, and purge all their old entries.
    for index in 4..200 {
        for replica in [1, 2, 4] {
            let entry = Record::entry(1, index, 1, Bytes::from(vec![7; 1_000]));
            let purge = Record::new(RecordKind::Purge, 1, index - 1);
            assert!(append(&store, replica, vec![entry, purge]).await);
        }
    }
    store.close().await;
    let first = |disk: &MemDisk| disk.list(Path::new(LOG)).unwrap().remove(0);
    assert!(first(&disk).as_path() > Path::new("/data/log/0000000002.wal"));
    let kept = |disk: &MemDisk| {
        let found = survey(disk, Path::new(LOG), &BTreeSet::new()).unwrap();
        found.live.get(&3).copied()
    };
    assert!(kept(&disk) > Some(0));
    let store = open_store(&disk).unwrap();
    let (group, replica) = shard(3);
    store.remove(group, replica).await.unwrap();
    store.close().await;
    assert_eq!(kept(&disk), None);
}

#[tokio::test(start_paused = true)]
async fn corrupt_records_of_a_removed_replica_affect_no_other() {
    let disk = stopped().await;
    // A crash removed the replica's directory, and its records are corrupt too.
    for file in disk.list(Path::new("/data/replicas/shard-3-3")).unwrap() {
        disk.remove(&file).unwrap();
    }
    disk.remove_dir(Path::new("/data/replicas/shard-3-3"))
        .unwrap();
    flip(&disk, 3);
    for _ in 0..2 {
        let store = open_store(&disk).unwrap();
        assert_eq!(store.lost(), []);
        assert_eq!(last_entries(&store), [Some(3), Some(3), None, Some(3)]);
        store.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn corruption_in_the_metadata_group_prevents_startup_and_changes_nothing() {
    let disk = stopped().await;
    flip(&disk, 1);
    let before = files_below(&disk, Path::new(DIR));
    for _ in 0..2 {
        let refused = open_store(&disk).map(drop).unwrap_err();
        let text = refused.to_string();
        assert!(
            text.contains("/data/log/0000000001.wal is corrupt at byte"),
            "{text}"
        );
        assert!(
            text.contains("metadata group") && text.contains("cluster replace"),
            "{text}"
        );
        assert_eq!(files_below(&disk, Path::new(DIR)), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_snapshot_loses_its_shard_replica_and_is_quarantined() {
    let disk = stopped().await;
    // The log has no entry 9, so it cannot replace this snapshot.
    let name = "00000000000000000009-00000000000000000001.snapshot";
    let dir = Path::new("/data/replicas/shard-2-2");
    put_file(&disk, &dir.join(name), b"no snapshot");
    let store = open_store(&disk).unwrap();
    let refused = start(&store, shard(2)).await.map(drop);
    assert!(matches!(refused, Err(StartError::Lost(_))), "{refused:?}");
    assert_eq!(store.lost(), [shard(2)]);
    let aside = disk.list(Path::new("/data/quarantine")).unwrap();
    let wanted = format!("/data/quarantine/shard-2-2-{name}");
    assert_eq!(aside, [Path::new(&wanted)]);
    start(&store, shard(9)).await.unwrap().stop().await;
    store.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_bad_snapshot_of_the_metadata_group_is_not_touched() {
    let disk = stopped().await;
    let dir = Path::new("/data/replicas/meta-1");
    put_file(&disk, &dir.join("1-1.snapshot"), b"no snapshot");
    let store = open_store(&disk).unwrap();
    let before = files_below(&disk, dir);
    let refused = start(&store, META).await.map(drop);
    let Err(StartError::Stored(why)) = refused else {
        panic!("{refused:?}");
    };
    assert!(why.contains("1-1.snapshot is corrupt"), "{why}");
    assert_eq!(files_below(&disk, dir), before);
    assert_eq!(store.lost(), []);
    store.close().await;
}

#[tokio::test(start_paused = true)]
async fn unknown_replicas_are_put_aside_whole() {
    let disk = stopped().await;
    let dir = Path::new("/data/replicas/shard-4-4");
    put_file(&disk, &dir.join("1-1.snapshot"), b"precious");
    let store = open_store(&disk).unwrap();
    let (group, replica) = shard(4);
    let to = store.put_aside(group, replica).unwrap();
    assert_eq!(to, Path::new("/data/unknown/shard-4-4"));
    let kept = files_below(&disk, &to);
    assert_eq!(kept, [(to.join("1-1.snapshot"), b"precious".to_vec())]);
    assert_eq!(store.replicas().unwrap(), [META, shard(2), shard(3)]);
    store.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_doctor_reports_faults_and_changes_nothing() {
    let disk = stopped().await;
    let sound = inspect(&disk, Path::new(DIR)).unwrap();
    // The only fault is that this store never had a marker.
    assert_eq!(sound.faults.len(), 1, "{:?}", sound.faults);
    assert_eq!(sound.replicas.len(), 4);
    let last = sound.replicas[0].last.map(|at| at.index);
    assert_eq!((sound.replicas[0].first, last), (Some(0), Some(3)));
    flip(&disk, 3);
    let before = files_below(&disk, Path::new(DIR));
    let found = inspect(&disk, Path::new(DIR)).unwrap();
    let fault = found.faults.iter().find(|fault| fault.offset.is_some());
    let fault = fault.expect("the flipped bit");
    assert!(fault.path.ends_with("log/0000000001.wal"), "{fault:?}");
    assert!(
        fault.what.contains("{3}") && fault.advice.contains("start"),
        "{fault:?}"
    );
    flip(&disk, 1);
    let found = inspect(&disk, Path::new(DIR)).unwrap();
    let advice = &found.faults[1].advice;
    assert!(
        advice.contains("cannot start like this: replace it"),
        "{advice}"
    );
    flip(&disk, 1);
    assert_eq!(files_below(&disk, Path::new(DIR)), before);
    // After a start, the segment is quarantined, the replica is lost, and the rest is healthy.
    open_store(&disk).unwrap().close().await;
    let corrected = inspect(&disk, Path::new(DIR)).unwrap();
    assert_eq!((corrected.faults.len(), corrected.quarantine.len()), (1, 1));
    let lost: Vec<u64> = corrected
        .replicas
        .iter()
        .filter(|r| r.lost)
        .map(|r| r.replica.0)
        .collect();
    assert_eq!(lost, [3]);
}

#[test]
fn an_unreadable_sector_is_treated_as_corruption() {
    assert!(is_bad_data(&io::Error::from_raw_os_error(5)));
    assert!(is_bad_data(&io::ErrorKind::InvalidData.into()));
    assert!(!is_bad_data(&io::Error::from_raw_os_error(28)));
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_no_node_has_used_has_no_faults() {
    let disk = MemDisk::new();
    open_store(&disk).unwrap().close().await;
    let found = inspect(&disk, Path::new(DIR)).unwrap();
    assert!(
        found.marker.is_none() && found.faults.is_empty(),
        "{found:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_lost_marker_is_restored_from_the_log() {
    let disk = stopped().await;
    let marker = Identity {
        cluster: ClusterId(1),
        node: NodeId(2),
        disk: DiskId(3),
        generation: Generation(4),
    };
    let store = open_store(&disk).unwrap();
    store.sign(&marker).unwrap();
    store.close().await;
    let found = inspect(&disk, Path::new(DIR)).unwrap();
    let advice = &found.faults[0].advice;
    assert!(
        advice.contains("`cp /data/log/identity /data/identity`"),
        "{advice}"
    );
}
