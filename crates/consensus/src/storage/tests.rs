//! Runs openraft's storage test suite on the real log, and tests the guarantees of the log's
//! writer.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use fanfare_core::id::ReplicaId;
use fanfare_host::{Faults, FaultyDisk, MemDisk, Operation, Space, StallGuard, VolatileDisk};
use openraft::StorageError;
use openraft::storage::RaftStateMachine as _;
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::machine::Machine;
use crate::testing::{
    Cluster, Counter, Numbers, append, at, inline, never, open_store, open_store_on, options, soon,
};
use crate::{GroupId, OnPoison, Store};

const REPLICA: ReplicaId = ReplicaId(1);

fn counted() -> (OnPoison, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let inside = Arc::clone(&count);
    let on_poison = Arc::new(move |_: &io::Error| {
        inside.fetch_add(1, Ordering::SeqCst);
    });
    (on_poison, count)
}

struct Builder;

type Built = (Store, LogStore<Counter>, Machine<Counter>);

impl StoreBuilder<Types<Counter>, LogStore<Counter>, Machine<Counter>, Store> for Builder {
    async fn build(&self) -> Result<Built, StorageError<Types<Counter>>> {
        // A snapshot is identified by its path, also if the suite takes it to another store.
        static STORES: AtomicUsize = AtomicUsize::new(0);
        let dir = format!("/data/{}", STORES.fetch_add(1, Ordering::Relaxed));
        let store =
            Store::open(Arc::new(inline(&MemDisk::new())), dir, options(), never()).unwrap();
        let log = LogStore::new(store.log().clone(), REPLICA.0);
        let snapshots = store.snapshots(GroupId::Meta, REPLICA).unwrap();
        let of_machine = (snapshots, store.log().clone(), REPLICA.0);
        let machine = Machine::new(
            Counter::default(),
            Arc::new(Numbers),
            of_machine,
            Damage::default(),
        );
        Ok((store, log, machine))
    }
}

#[tokio::test(start_paused = true)]
async fn openrafts_suite_passes() {
    Suite::test_all(Builder).await.unwrap();
}

fn entry(index: u64) -> Record {
    Record::entry(1, index, 0, Bytes::from_static(b"payload"))
}

#[tokio::test]
async fn jobs_that_wait_together_share_a_sync() {
    let faults = Faults::default();
    let disk = FaultyDisk::new(Arc::new(MemDisk::new()), faults.clone());
    let store = open_store_on(&disk).unwrap();
    let before = faults.count(Operation::Sync);
    let stalled = faults.hold(Operation::Sync);
    let (done, mut results) = tokio::sync::mpsc::channel(200);
    for replica in 1..=200 {
        let done = done.clone();
        let mut job = Job::new(replica, vec![entry(0)]);
        job.done = Some(Box::new(move |result| done.try_send(result).unwrap()));
        store.log().submit(job).await.unwrap();
    }
    drop((done, stalled));
    let mut durable = 0;
    while let Some(result) = results.recv().await {
        result.unwrap();
        durable += 1;
    }
    assert_eq!(durable, 200);
    // Expect one sync for the job that found the log idle, one for all that queued behind it, and a
    // few for new segments.
    let syncs = faults.count(Operation::Sync) - before;
    assert!(syncs < 10, "{syncs} syncs for 200 jobs");
    store.close().await;
}

#[tokio::test]
async fn after_a_failed_sync_nothing_is_acked_and_the_node_is_notified_once() {
    for nth in 1..10 {
        let below = MemDisk::new();
        let faults = Faults::default();
        let volatile = VolatileDisk::new(Arc::new(below.clone()));
        let disk = FaultyDisk::new(Arc::new(volatile.clone()), faults.clone());
        let (on_poison, poison_count) = counted();
        let store = Store::open(Arc::new(disk), "/data", options(), on_poison).unwrap();
        // The next segment is still being created, and its sync must not be the one that fails.
        assert!(append(&store, 1, vec![entry(0)]).await);
        faults.fail(Operation::Sync, nth, io::ErrorKind::Other);
        let mut acked = 1;
        while append(&store, 1, vec![entry(acked)]).await {
            acked += 1;
            assert!(acked < 1000, "no sync failed");
        }
        for _ in 0..3 {
            assert!(!append(&store, 1, vec![entry(acked)]).await);
        }
        store.close().await;
        assert!(store.log().is_poisoned());
        assert_eq!(poison_count.load(Ordering::SeqCst), 1);
        volatile.kill();
        let again = open_store(&below).unwrap();
        let last = again.log().extent(1).last.unwrap().index + 1;
        assert!(last >= acked, "{last} of {acked}");
        again.close().await;
    }
}

#[tokio::test]
async fn a_closed_log_contains_everything_submitted_and_marks_it_durable() {
    let below = MemDisk::new();
    let volatile = VolatileDisk::new(Arc::new(below.clone()));
    let store = open_store_on(&volatile).unwrap();
    assert!(append(&store, 1, vec![entry(0)]).await);
    let at = at(1, 0);
    let mut lazy = Job::new(1, vec![Record::committed(Some(at))]);
    lazy.urgent = false;
    store.log().submit(lazy).await.unwrap();
    store.close().await;
    assert!(
        store
            .log()
            .submit(Job::new(1, vec![entry(1)]))
            .await
            .is_err()
    );
    volatile.kill();
    let again = open_store(&below).unwrap();
    let extent = again.log().extent(1);
    assert_eq!((extent.last, extent.committed), (Some(at), Some(at)));
    again.close().await;
}

#[tokio::test(start_paused = true)]
async fn free_space_below_the_reserve_counts_as_full() {
    let faults = Faults::default();
    let disk = FaultyDisk::new(Arc::new(inline(&MemDisk::new())), faults.clone());
    let total = 1 << 40;
    let reserve = options().reserve.of(total);
    assert_eq!(reserve, total / 100 * 2);
    assert_eq!(options().reserve.of(1 << 30), 256 << 20);
    faults.set_space(Some(Space {
        free: reserve,
        total,
    }));
    let store = open_store_on(&disk).unwrap();
    assert!(!store.log().has_room());
    // A follower may still append a limited amount from the reserve.
    let spare = usize::try_from(reserve / 4).unwrap();
    assert!(store.log().takes(spare - 10));
    assert!(!store.log().takes(11));
    assert!(store.log().takes(10));
    assert!(!store.log().takes(1));
    // The free space is sampled at most once a second.
    faults.set_space(Some(Space {
        free: reserve + 1,
        total,
    }));
    assert!(!store.log().has_room());
    store.close().await;
}

/// Releases `held` when the returned sender signals, or after a timeout. The thread returns true if
/// the signal came in time.
fn held_until(held: StallGuard) -> (mpsc::Sender<()>, thread::JoinHandle<bool>) {
    let (signal, signalled) = mpsc::channel();
    let waiting = thread::spawn(move || {
        let came = signalled.recv_timeout(Duration::from_secs(20)).is_ok();
        drop(held);
        came
    });
    (signal, waiting)
}

#[tokio::test]
async fn a_leader_whose_disk_reads_hang_keeps_serving_while_a_follower_lags() {
    let (mut cluster, leader, _) =
        Cluster::on_threads(3, |options| options.cache_bytes = 32 << 10).await;
    let away = ReplicaId(leader.0 % 3 + 1);
    cluster.stop(away).await;
    cluster[leader].propose_all(0..1_000).await;
    let of_log = cluster.power(leader).of_log;
    let before = of_log.count(Operation::Read);
    let (signal, waiting) = held_until(of_log.hold(Operation::Read));
    cluster.start(away).await;
    soon("a read", || of_log.count(Operation::Read) > before).await;
    cluster[leader].propose(1_000).await;
    // Sending only fails if the thread has timed out.
    signal.send(()).ok();
    assert!(
        waiting.join().unwrap(),
        "nothing proceeded before the disk did"
    );
    cluster[away].holds(&Vec::from_iter(0..=1_000)).await;
}

#[tokio::test(start_paused = true)]
async fn the_cache_only_grows_for_a_follower_that_lags() {
    const LIMIT: u64 = 256 << 10;
    let (mut cluster, leader, _) =
        Cluster::sized(3, |options| options.cache_bytes = 256 << 10).await;
    let cached = |cluster: &Cluster, id| cluster[id].store.options().metrics.log_cache_bytes.get();
    let away = ReplicaId(leader.0 % 3 + 1);
    let other = ReplicaId(away.0 % 3 + 1);
    cluster.stop(away).await;
    cluster[leader].propose_each(1..=1_200).await;
    assert!(cached(&cluster, leader) > LIMIT / 2);
    assert!(cached(&cluster, other) < LIMIT / 4);

    let of_log = cluster.power(leader).of_log;
    let reads = of_log.count(Operation::Read);
    cluster.start(away).await;
    cluster[away].holds(&Vec::from_iter(1..=1_200)).await;
    assert_eq!(of_log.count(Operation::Read), reads);
    cluster[leader].propose_each(1_201..=1_220).await;
    assert!(cached(&cluster, leader) < LIMIT / 4);
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_while_many_entries_are_applied() {
    let (_, _, mut machine) = Builder.build().await.unwrap();
    let entries = (0..10_000).map(|index| {
        let log_id = log_id(at(1, index));
        let payload = EntryPayload::Blank;
        Ok((openraft::Entry { log_id, payload }, None))
    });
    let mut turns = 0;
    let others = async {
        loop {
            turns += 1;
            tokio::task::yield_now().await;
        }
    };
    tokio::select! { biased;
        applied = machine.apply(stream::iter(entries)) => applied.unwrap(),
        () = others => {}
    }
    assert!(turns > 10, "{turns} turns");
}

#[tokio::test(start_paused = true)]
async fn entries_that_are_read_ahead_use_limited_memory_and_are_all_applied() {
    let (store, mut log, mut machine) = Builder.build().await.unwrap();
    let padded = |index: u64| [&index.to_le_bytes()[..], &[0; 50_000]].concat().into();
    let records = (0..500).map(|index| Record::entry(1, index, 1, padded(index)));
    assert!(append(&store, REPLICA.0, records.collect()).await);
    let entries: Vec<_> = log.entries_stream(..).await.try_collect().await.unwrap();
    let sizes = entries
        .iter()
        .map(|entry| format::payload::<Counter>(entry).1.len());
    assert!(sizes.sum::<usize>() < 2 * PAGE);
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(stream::iter(entries)).await.unwrap();
    let mut applied = Counter::default();
    let mut frozen = machine.freeze(true).unwrap().unwrap().state;
    applied
        .restore(&mut std::iter::from_fn(|| frozen.next_block()))
        .unwrap();
    assert_eq!(applied.numbers(), Vec::from_iter(0..500));
}

#[tokio::test]
async fn the_node_learns_of_a_failed_sync_before_any_replica() {
    let faults = Faults::default();
    let disk = FaultyDisk::new(Arc::new(MemDisk::new()), faults.clone());
    let (on_poison, poison_count) = counted();
    let store = Store::open(Arc::new(disk), "/data", options(), on_poison).unwrap();
    assert!(append(&store, 1, vec![entry(0)]).await);
    faults.fail(Operation::Sync, 1, io::ErrorKind::Other);
    // The sync that fails may be that of the next segment, which only a later job needs.
    for index in 1.. {
        assert!(index < 10_000, "no sync failed");
        let (done, completed) = tokio::sync::oneshot::channel();
        let poison_count = Arc::clone(&poison_count);
        let mut job = Job::new(1, vec![entry(index)]);
        job.done = Some(Box::new(move |result| {
            let notified = poison_count.load(Ordering::SeqCst);
            done.send(result.map_err(|_| notified)).unwrap();
        }));
        // A rejected job is completed, too.
        store.log().submit(job).await.ok();
        if let Err(notified) = completed.await.unwrap() {
            assert_eq!(notified, 1);
            break;
        }
    }
    store.close().await;
}

#[tokio::test]
async fn a_panic_of_the_log_thread_fails_all_waiters_and_notifies_the_node() {
    let (on_poison, poison_count) = counted();
    let store = Store::open(Arc::new(MemDisk::new()), "/data", options(), on_poison).unwrap();
    let mut last = Job::new(1, vec![entry(0)]);
    last.done = Some(Box::new(|_| panic!("failure injected by a test")));
    store.log().submit(last).await.unwrap();
    // The job fails whether it is queued before the writer stops or rejected afterwards.
    let next = store.log().submit_and_wait(Job::new(2, vec![entry(0)]));
    let next = tokio::time::timeout(Duration::from_secs(20), next).await;
    assert!(next.expect("a response").is_err());
    store.close().await;
    assert!(store.log().is_poisoned());
    assert_eq!(poison_count.load(Ordering::SeqCst), 1);
}
