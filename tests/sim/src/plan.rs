//! What one seed decides: nodes, times, sizes, load and which faults there are. A scenario writes its
//! own plan.

use std::fmt;
use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A node is killed and started again; what was not synced is lost.
    Kill,
    /// The same for all nodes at once.
    KillAll,
    /// A node leaves in order and comes back.
    Restart,
    /// What two sides send each other is lost.
    Cut,
    /// What one node sends another is lost; the way back is open.
    OneWay,
    /// What a node sends and is sent waits, and comes all at once.
    Hold,
    /// Wall clocks jump.
    Skew,
    /// A disk takes hundreds of ms for a call.
    SlowDisk,
    /// The same for syncs of the log alone: what is written beside it is durable before it.
    SlowLog,
    /// The same for whatever is read.
    SlowReads,
    /// A node is started without its log, which is back later.
    NoLog,
    /// A node is started on an empty disk, and later on its own.
    NoDisk,
    /// Two bits of a message flip on one disk: the replica is given up and made anew.
    Rot,
    /// Connections between nodes are well, and calls over them are lost or get no answer. Only where there
    /// are proxies.
    Calls,
}

impl Kind {
    /// Those that need nothing of the plan.
    pub const ALL: [Self; 13] = [
        Self::Kill,
        Self::KillAll,
        Self::Restart,
        Self::Cut,
        Self::OneWay,
        Self::Hold,
        Self::Skew,
        Self::SlowDisk,
        Self::SlowLog,
        Self::SlowReads,
        Self::NoLog,
        Self::NoDisk,
        Self::Rot,
    ];
}

/// See the header.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub nodes: usize,
    /// Of them, the last that do not make the cluster: a scenario starts them.
    pub spare: usize,
    /// What nodes say to each other leads through proxies, which can lose some of it.
    pub proxies: bool,
    pub shards: u32,
    /// Silence after which a follower wants to lead.
    pub election: Duration,
    /// Most time a message is on its way.
    pub latency: Duration,
    /// Most time a call of a disk takes.
    pub disk_lag: Duration,
    /// Bytes of a log segment, and by which a shard's log grows before a snapshot.
    pub segment: u64,
    pub snapshot_after: u64,
    /// Bytes of the log in memory: the rest is read from the disk.
    pub log_cache: usize,
    /// Faults that this run knows.
    pub faults: Vec<Kind>,
    /// How long there are faults, how long none after them while the load goes on.
    pub unrest: Duration,
    pub calm: Duration,
    /// Load.
    pub topics: usize,
    /// Of them, not replicated.
    pub ephemeral: usize,
    pub publishers: usize,
    pub subscribers: usize,
    /// Between two drafts of a publisher.
    pub pace: Duration,
    pub payload: usize,
    /// Members who come and go, beside a fifth as many guests, and the bytes of their data.
    pub people: usize,
    pub member_data: usize,
    /// For how long they hold still after the load, so that ghosts and wrong counts stand out.
    pub vigil: Duration,
}

impl Plan {
    /// A calm cluster with a little load: where scenarios begin.
    pub fn calm(seed: u64, nodes: usize) -> Self {
        Self {
            seed,
            nodes,
            spare: 0,
            proxies: false,
            shards: 2,
            election: Duration::from_millis(500),
            latency: Duration::from_millis(3),
            disk_lag: Duration::from_micros(500),
            segment: 1 << 20,
            snapshot_after: 256 << 10,
            log_cache: 64 << 20,
            faults: Vec::new(),
            unrest: Duration::ZERO,
            calm: Duration::from_secs(5),
            topics: 4,
            ephemeral: 0,
            publishers: 2,
            subscribers: 6,
            pace: Duration::from_millis(50),
            payload: 64,
            people: 40,
            member_data: 8,
            vigil: Duration::ZERO,
        }
    }

    /// What the seed decides.
    pub fn of_seed(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let ms = Duration::from_millis;
        let nodes = [1, 2, 3, 3, 3, 3, 3, 4, 5][rng.random_range(0..9)];
        // With all faults in each run most paths would never be reached.
        let mut faults = Kind::ALL.to_vec();
        faults.retain(|_| rng.random_bool(0.6));
        let topics = rng.random_range(2..=8);
        let plan = Self {
            seed,
            nodes,
            spare: 0,
            proxies: false,
            shards: rng.random_range(1..=5),
            election: ms(rng.random_range(300..=800)),
            latency: ms([2, 5, 20, 60][rng.random_range(0..4)]),
            disk_lag: Duration::from_micros([100, 1_000, 10_000][rng.random_range(0..3)]),
            segment: [256 << 10, 1 << 20, 4 << 20][rng.random_range(0..3)],
            snapshot_after: [32 << 10, 128 << 10, 1 << 20][rng.random_range(0..3)],
            log_cache: [4 << 10, 64 << 10, 64 << 20][rng.random_range(0..3)],
            faults,
            unrest: ms(rng.random_range(15_000..=35_000)),
            // With so few, each fault excuses all: people need time to be judged after the last one.
            calm: ms(if nodes < 3 { 25_000 } else { 15_000 }),
            topics,
            ephemeral: rng.random_range(0..=topics / 2),
            publishers: rng.random_range(1..=4),
            subscribers: rng.random_range(4..=12),
            pace: ms([10, 30, 100][rng.random_range(0..3)]),
            payload: [64, 64, 1_000][rng.random_range(0..3)],
            ..Self::calm(seed, nodes)
        };
        let proxies = rng.random_bool(0.3);
        let mut faults = plan.faults.clone();
        faults.extend(proxies.then_some(Kind::Calls));
        Self {
            proxies,
            faults,
            member_data: [8, 8, 500][rng.random_range(0..3)],
            vigil: ms([0, 0, 25_000][rng.random_range(0..3)]),
            ..plan
        }
    }

    /// Name of the n-th topic.
    pub fn topic(&self, n: usize) -> String {
        match n < self.ephemeral {
            true => format!("brief.{n}"),
            false => format!("kept.{n}"),
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
