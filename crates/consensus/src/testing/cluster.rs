//! An in-process test cluster that runs each replica of one group on its own node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, RangeInclusive};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_host::{Disk, Faults, FaultyDisk, JournalDisk, MemDisk, Open, VolatileDisk};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::network::TestNetwork;
use super::power::Power;
use super::{CountedFiles, Counter, DIR, Numbers, TestClock, bytes_of, inline, options};
use crate::{Group, GroupConfig, GroupDeps, GroupId, RaftServer, Role, Route, Store, StoreOptions};

/// A timeout that is longer than any step of a test.
pub(crate) const WAIT: Duration = Duration::from_secs(60);

pub(crate) const GROUP: GroupId = GroupId::Shard(ShardId(5));

/// Polls `is` until it returns true. Returns false if that takes longer than [`WAIT`].
async fn poll_until(mut is: impl FnMut() -> bool) -> bool {
    let waiting = async {
        while !is() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(WAIT, waiting).await.is_ok()
}

/// Waits until `is` returns true, and fails the test after [`WAIT`].
pub(crate) async fn soon(what: &str, is: impl FnMut() -> bool) {
    assert!(poll_until(is).await, "{what} did not happen");
}

/// One node with its replica.
pub(crate) struct Member {
    pub(crate) group: Group<Counter>,
    pub(crate) counter: Counter,
    pub(crate) store: Store,
}

impl Member {
    /// Waits until the replica's role satisfies `wanted`.
    pub(crate) async fn until(&self, wanted: impl FnMut(&Role) -> bool) -> Role {
        let mut role = self.group.role();
        let waiting = role.wait_for(wanted);
        tokio::time::timeout(WAIT, waiting)
            .await
            .expect("in time")
            .expect("a role")
            .clone()
    }

    pub(crate) async fn propose(&self, number: u64) -> usize {
        let term = self.group.role().borrow().term;
        self.group
            .propose(term, number, WAIT)
            .await
            .expect("an outcome")
            .1
    }

    /// Proposes `numbers` one after the other, and returns them.
    pub(crate) async fn propose_each(&self, numbers: RangeInclusive<u64>) -> Vec<u64> {
        for number in numbers.clone() {
            self.propose(number).await;
        }
        numbers.collect()
    }

    /// Proposes `numbers` without waiting between them, and returns their outcomes.
    pub(crate) async fn propose_all(&self, numbers: std::ops::Range<u64>) -> Vec<usize> {
        let term = self.group.role().borrow().term;
        let mut outcomes = Vec::new();
        for number in numbers {
            outcomes.push(self.group.submit(term, number).await.unwrap().outcome(WAIT));
        }
        let outcomes = futures_util::future::join_all(outcomes).await;
        outcomes.into_iter().map(|done| done.unwrap().1).collect()
    }

    /// Waits until the state machine contains `numbers`.
    pub(crate) async fn holds(&self, numbers: &[u64]) {
        let held = poll_until(|| self.counter.numbers() == numbers).await;
        assert!(held, "{:?} instead of {numbers:?}", self.counter.numbers());
    }
}

/// Nodes 1 to n, with one replica each. Their disks survive restarts.
pub(crate) struct Cluster {
    network: TestNetwork,
    disks: BTreeMap<ReplicaId, MemDisk>,
    stores: BTreeMap<ReplicaId, (Store, RaftServer, TestClock)>,
    powers: BTreeMap<ReplicaId, Power>,
    pub(crate) members: BTreeMap<ReplicaId, Member>,
    /// The files of the replicas that start from now on.
    pub(crate) state_files: Option<Arc<CountedFiles>>,
    /// The election timeout.
    election: Duration,
    /// Whether the disks are simulated. Otherwise they are used from threads, in real time.
    is_simulated: bool,
    /// Adjusts the options of each store.
    sizes: fn(&mut StoreOptions),
}

/// A new cluster, with its first leader and that leader's term.
type Elected = (Cluster, ReplicaId, Term);

impl Index<ReplicaId> for Cluster {
    type Output = Member;

    fn index(&self, id: ReplicaId) -> &Member {
        &self.members[&id]
    }
}

impl Cluster {
    /// Starts a group of `size` voters on simulated disks, for a test on paused time.
    pub(crate) async fn of(size: u64) -> Elected {
        Self::sized(size, |_| {}).await
    }

    /// Like [`Self::sized`], but in real time and with the threads that a real disk needs.
    pub(crate) async fn on_threads(size: u64, sizes: fn(&mut StoreOptions)) -> Elected {
        // With this timeout, a busy machine does not cause an election.
        Self::with(size, WAIT / 3, false, sizes).await
    }

    /// Starts a group whose store options are adjusted by `sizes`.
    pub(crate) async fn sized(size: u64, sizes: fn(&mut StoreOptions)) -> Elected {
        Self::with(size, Duration::from_secs(1), true, sizes).await
    }

    /// Starts a group whose election timeout is so long that its first leader lasts the whole test.
    pub(crate) async fn with_stable_leader(size: u64) -> Elected {
        Self::with(size, WAIT / 3, true, |_| {}).await
    }

    async fn with(
        size: u64,
        election: Duration,
        is_simulated: bool,
        sizes: fn(&mut StoreOptions),
    ) -> Elected {
        let network = TestNetwork::default();
        let mut cluster = Self {
            network,
            disks: BTreeMap::new(),
            stores: BTreeMap::new(),
            powers: BTreeMap::new(),
            members: BTreeMap::new(),
            state_files: None,
            election,
            is_simulated,
            sizes,
        };
        for id in 1..=size {
            cluster.start(ReplicaId(id)).await;
        }
        let voters: BTreeSet<ReplicaId> = cluster.members.keys().copied().collect();
        let first = &cluster[ReplicaId(1)].group;
        first.initialize(voters).await.unwrap();
        let (leader, term) = cluster.leader(Term(0)).await;
        (cluster, leader, term)
    }

    /// Starts a replica on its existing disk, or on a new one.
    pub(crate) async fn start(&mut self, id: ReplicaId) {
        let memory = self.disks.entry(id).or_default().clone();
        let below: Arc<dyn Disk> = if self.is_simulated {
            Arc::new(inline(&memory))
        } else {
            Arc::new(memory)
        };
        let volatile = VolatileDisk::new(below);
        let (faults, of_log) = (Faults::default(), Faults::default());
        let journal = JournalDisk::new(Arc::new(volatile.clone()), Path::new(DIR)).unwrap();
        // Faults wrap the journal, which serializes calls, so that a stalled call does not block
        // others.
        let disk = FaultyDisk::of(Arc::new(journal.clone()), ".wal", of_log.clone());
        let disk = FaultyDisk::of(Arc::new(disk), "/replicas/", faults.clone());
        let power = Power {
            disk: volatile,
            faults,
            of_log,
            poisoned: Arc::default(),
            journal,
        };
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let clock = TestClock::new();
        let mut options = options();
        options.clock = Arc::new(clock.clone());
        (self.sizes)(&mut options);
        let poisoned = Arc::clone(&power.poisoned);
        let poison = Arc::new(move |_: &std::io::Error| poisoned.store(true, Ordering::SeqCst));
        self.powers.insert(id, power);
        let store = Store::open(disk, DIR, options, poison).unwrap();
        self.stores.insert(id, (store, RaftServer::new(), clock));
        self.run(id, id).await;
    }

    /// Returns the dependencies for starting a replica on `node`.
    pub(crate) fn deps(&self, node: ReplicaId) -> GroupDeps {
        let (store, server, clock) = self.stores[&node].clone();
        GroupDeps {
            store,
            server,
            wire: Arc::new(self.network.clone()),
            clock: Arc::new(clock),
            tasks: self.network.tasks.clone(),
        }
    }

    /// Starts replica `id` in the open store of `node`.
    pub(crate) async fn run(&mut self, node: ReplicaId, id: ReplicaId) {
        let deps = self.deps(node);
        let store = deps.store.clone();
        let config = GroupConfig {
            heartbeat: Duration::from_millis(100),
            ..GroupConfig::new(GROUP, id).with_election_timeout(self.election)
        };
        let counter = Counter::with_files(self.state_files.clone());
        self.network.servers.lock().insert(id, deps.server.clone());
        let codec = Arc::new(Numbers);
        let group = Group::start(config, &deps, counter.clone(), codec)
            .await
            .unwrap();
        self.members.insert(
            id,
            Member {
                group,
                counter,
                store,
            },
        );
    }

    pub(crate) async fn stop(&mut self, id: ReplicaId) {
        let member = self.members.remove(&id).unwrap();
        member.group.stop().await;
        member.store.close().await;
    }

    /// Stops a replica with a simulated power cut.
    pub(crate) async fn kill(&mut self, id: ReplicaId) {
        self.power(id).cut();
        self.stop(id).await;
    }

    /// Stops a replica as if its process had exited, so that connections to it are refused.
    pub(crate) async fn exit(&mut self, id: ReplicaId) {
        for other in self.members.keys() {
            self.refuse_between(id, *other);
        }
        self.stop(id).await;
    }

    pub(crate) fn refuse_between(&self, one: ReplicaId, other: ReplicaId) {
        let mut refused = self.network.refused.lock();
        refused.extend([(one, other), (other, one)]);
    }

    /// Lets `to` see a stream of appends from `from` end.
    pub(crate) async fn end_stream(&self, from: ReplicaId, to: ReplicaId) {
        let (bodies, responses) = (mpsc::channel(1).1, mpsc::channel(1).0);
        let group = GROUP;
        let route = Route { group, from, to };
        self.raft(to).serve_appends(route, bodies, responses).await;
    }

    /// Returns the number of pre-votes that got a response so far.
    pub(crate) fn pre_votes(&self) -> u64 {
        self.network.pre_votes.load(Ordering::Relaxed)
    }

    /// Cuts a replica's power, starts it again, and waits until it has recovered `numbers`.
    pub(crate) async fn recovers_from_crash(&mut self, id: ReplicaId, numbers: &[u64]) {
        self.kill(id).await;
        self.start(id).await;
        self[id].holds(numbers).await;
    }

    pub(crate) fn power(&self, id: ReplicaId) -> Power {
        self.powers[&id].clone()
    }

    /// Returns a copy of a stopped replica's disk.
    pub(crate) fn image(&self, id: ReplicaId) -> MemDisk {
        let journal = &self.powers[&id].journal;
        journal.cut(journal.calls()).disk(|| true)
    }

    /// Replaces a stopped replica's disk.
    pub(crate) fn put_disk(&mut self, id: ReplicaId, disk: MemDisk) {
        self.disks.insert(id, disk);
    }

    /// Flips a bit in the middle of a replica's snapshot file.
    pub(crate) fn corrupt_snapshot(&self, id: ReplicaId) {
        let name = self.files(id).pop().unwrap();
        let path = format!("/data/replicas/shard-5-{id}/{name}");
        let file = self.powers[&id]
            .disk
            .open(Path::new(&path), Open::Write)
            .unwrap();
        let at = file.len().unwrap() / 2;
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 1], at).unwrap();
    }

    /// Flips two bits of an entry's record in the replica's log.
    pub(crate) fn corrupt_entry(&self, id: ReplicaId, index: u64) {
        let disk = &self.powers[&id].disk;
        for path in disk.list(Path::new("/data/log")).unwrap() {
            let file = disk.open(&path, Open::Write).unwrap();
            let bytes = bytes_of(disk, &path);
            let (id, index) = (id.0.to_le_bytes(), index.to_le_bytes());
            let is_it = |w: &[u8]| w[0] == 2 && w[2..10] == id && w[18..26] == index;
            if let Some(at) = bytes.windows(27).position(is_it).map(|at| at + 26) {
                file.write_all_at(&[bytes[at] ^ 3], at as u64).unwrap();
            }
        }
    }

    /// Returns the names of the files in a replica's directory.
    pub(crate) fn files(&self, id: ReplicaId) -> Vec<String> {
        let dir = format!("/data/replicas/shard-5-{id}");
        let paths = self.powers[&id].disk.list(Path::new(&dir)).unwrap();
        let name = |path: &std::path::PathBuf| path.file_name().unwrap().to_string_lossy().into();
        paths.iter().map(name).collect()
    }

    /// Passes all later snapshot messages through `change`.
    pub(crate) fn pieces(&self, change: impl FnMut(Bytes) -> Option<Bytes> + Send + 'static) {
        *self.network.pieces.lock() = Some(Box::new(change));
    }

    /// Returns a node's clock.
    pub(crate) fn clock(&self, id: ReplicaId) -> TestClock {
        self.stores[&id].2.clone()
    }

    /// Returns a node's server.
    pub(crate) fn raft(&self, id: ReplicaId) -> RaftServer {
        self.stores[&id].1.clone()
    }

    /// Waits until the replica's log reaches `index`.
    pub(crate) async fn logged(&self, id: ReplicaId, index: u64) {
        let group = &self.members[&id].group;
        let logged = || group.last_entry().is_some_and(|last| last.index >= index);
        soon("the append", logged).await;
    }

    /// Returns the number of append streams opened so far.
    pub(crate) fn streams(&self) -> u64 {
        self.network.streams.load(Ordering::Relaxed)
    }

    /// Returns the number of appends sent so far.
    pub(crate) fn appends(&self) -> u64 {
        self.network.appends.load(Ordering::Relaxed)
    }

    /// Returns when each leader sent heartbeats since the previous call.
    pub(crate) fn take_heartbeats(&self) -> BTreeMap<ReplicaId, BTreeSet<Instant>> {
        std::mem::take(&mut self.network.heartbeats.lock())
    }

    pub(crate) fn delay_heartbeat_responses(&self, by: Duration) {
        *self.network.heartbeat_delay.lock() = Some(by);
    }

    pub(crate) fn cut(&self, id: ReplicaId) {
        self.network.cut.lock().insert(id);
    }

    pub(crate) fn heal(&self) {
        self.network.cut.lock().clear();
    }

    /// Sets whether appends and heartbeats are dropped. Votes always get through.
    pub(crate) fn mute(&self, now: bool) {
        self.network.mute.store(now, Ordering::SeqCst);
    }

    /// Waits for a serving leader in a term above `after`, and returns it with its term.
    pub(crate) async fn leader(&self, after: Term) -> (ReplicaId, Term) {
        let serving = self
            .members
            .values()
            .map(|member| Box::pin(member.until(move |role| role.serves && role.term > after)));
        let (role, nth, _) = futures_util::future::select_all(serving).await;
        let id = *self.members.keys().nth(nth).unwrap();
        (id, role.term)
    }
}
