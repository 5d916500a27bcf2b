//! The parameters that a seed determines: nodes, timeouts, sizes, load and kinds of faults. A
//! scenario writes its own plan.

use std::fmt;
use std::time::Duration;

use fanfare_workload::actions::ActionLoad;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

/// The smallest `history.budget` that a node accepts.
pub const MIN_HISTORY_BUDGET: u64 = 64 << 10;
/// The durable bytes that a node is offered, as a multiple of a small history budget. Faults cause
/// many publishes to be refused, and the history should still reach ten times the budget.
const OFFERED_PER_BUDGET: u64 = 40;
/// The largest payload to which a light load is raised.
const MAX_PAYLOAD: u64 = 16 << 10;
/// Each shard's share of the disk if the plan has a flood. Everything else that such a plan publishes
/// stays below 40 % of it (I1), even if that is all in one shard and the run takes two minutes.
pub const FLOODED_SHARE: u64 = 4 << 20;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A node is killed and restarted, and loses its unsynced writes.
    Kill,
    /// All nodes are killed and restarted at once.
    KillAll,
    /// A node shuts down gracefully and restarts.
    Restart,
    /// Traffic between two sides is dropped in both directions.
    Cut,
    /// Traffic from one node to another is dropped, but the reverse direction works.
    OneWay,
    /// Directions from or to a node are blocked, in one of the forms of [`Block`](crate::links::Block).
    Block,
    /// A node's traffic is held back, and then delivered all at once.
    Hold,
    /// Wall clocks jump.
    Skew,
    /// Disk calls take hundreds of milliseconds.
    SlowDisk,
    /// Only syncs of the log are slow, so other files become durable before the log does.
    SlowLog,
    /// Only disk reads are slow.
    SlowReads,
    /// A disk hangs, in one of the ways of [`Hang`](crate::disk::Hang).
    HungDisk,
    /// A node starts without its log, which is restored later.
    NoLog,
    /// A node starts on an empty disk, and later on its own again.
    NoDisk,
    /// Two bits of a message flip on one disk, so the replica is given up and rebuilt.
    Rot,
    /// Bytes flip in files of messages on one disk, which are then healed from other replicas.
    RotMessages,
    /// Bytes flip in files of rows on one disk, so those replicas are given up and rebuilt.
    RotRows,
    /// A disk is full, to one of the degrees of [`Fullness`](crate::disk::Fullness).
    FullDisk,
    /// Connections between nodes work, but calls on them are dropped or get no response. This
    /// requires proxies.
    Calls,
}

impl Kind {
    /// The faults that work with any plan.
    pub const ALL: [Self; 18] = [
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
        Self::RotMessages,
        Self::RotRows,
        Self::FullDisk,
        Self::Block,
        Self::HungDisk,
    ];
}

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// The number of storage nodes.
    pub nodes: usize,
    /// The number of edge nodes.
    pub edges: usize,
    /// How many of the nodes, counted from the last, do not found the cluster. A scenario starts
    /// them.
    pub spare: usize,
    /// The zone of each node. Nodes beyond this list have none.
    pub zones: Vec<&'static str>,
    /// The node that is configured to only vote.
    pub votes_only: Option<usize>,
    /// Whether traffic between nodes passes through proxies, which can drop some of it.
    pub proxies: bool,
    pub shards: u32,
    /// The election timeout.
    pub election: Duration,
    /// The maximum network latency.
    pub latency: Duration,
    /// The maximum latency of a disk call.
    pub disk_lag: Duration,
    /// The size of a log segment in bytes. `snapshot_after` is the log growth that triggers a
    /// snapshot.
    pub segment: u64,
    pub snapshot_after: u64,
    /// The bytes of log cached in memory. The rest is read from disk.
    pub log_cache: usize,
    /// The memory for history on each node. With a small one, nearly all history is in files.
    pub history_budget: u64,
    /// Whether durable topics retain everything, apart from [`Self::trimmed_topic`].
    pub retains_all: bool,
    pub scrub_every: Duration,
    /// The kinds of faults that may occur in this run.
    pub faults: Vec<Kind>,
    /// How long faults are injected. `settle` is how long the load continues after them.
    pub fault_time: Duration,
    pub settle: Duration,
    /// The number of topics under load.
    pub topics: usize,
    /// How many of the topics are ephemeral.
    pub ephemeral: usize,
    pub publishers: usize,
    pub subscribers: usize,
    /// The number of subscribers that follow all durable topics with a pattern.
    pub pattern_readers: usize,
    /// Whether hooks and push devices are among the subscribers.
    pub outbound: bool,
    /// The clients of topics that end, and of topics with state.
    pub actions: ActionLoad,
    /// Whether two tenants keep publishing beyond their quotas.
    pub quotas: bool,
    /// Whether a tenant fills a shard's share of the disk. Set it with [`Self::with_flood`].
    pub flood: bool,
    /// The interval between a publisher's drafts.
    pub pace: Duration,
    pub payload: usize,
    /// The number of members who join and leave, with a fifth as many guests in addition.
    /// `member_data` is the size of their data in bytes.
    pub users: usize,
    pub member_data: usize,
    /// How long the members stay unchanged after the load, to expose stale members and wrong
    /// counts.
    pub frozen_time: Duration,
}

impl Plan {
    /// Returns a plan with light load and no faults, as a basis for scenarios.
    pub fn healthy(seed: u64, nodes: usize) -> Self {
        Self {
            seed,
            nodes,
            edges: 0,
            spare: 0,
            zones: Vec::new(),
            votes_only: None,
            proxies: false,
            shards: 2,
            election: Duration::from_millis(500),
            latency: Duration::from_millis(3),
            disk_lag: Duration::from_micros(500),
            segment: 1 << 20,
            snapshot_after: 256 << 10,
            log_cache: 64 << 20,
            history_budget: 1 << 30,
            retains_all: false,
            scrub_every: Duration::from_secs(7 * 86_400),
            faults: Vec::new(),
            fault_time: Duration::ZERO,
            settle: Duration::from_secs(5),
            topics: 4,
            ephemeral: 0,
            publishers: 2,
            subscribers: 6,
            pattern_readers: 0,
            outbound: false,
            actions: ActionLoad::default(),
            quotas: false,
            flood: false,
            pace: Duration::from_millis(50),
            payload: 64,
            users: 40,
            member_data: 8,
            frozen_time: Duration::ZERO,
        }
    }

    /// Derives a plan from a seed.
    pub fn of_seed(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let ms = Duration::from_millis;
        let nodes = [1, 2, 3, 3, 3, 3, 3, 4, 5][rng.random_range(0..9)];
        // If every run had every fault, most code paths would never be reached.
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
            fault_time: ms(rng.random_range(15_000..=35_000)),
            // With so few nodes, every fault excuses every member, so presence needs time to be
            // checked after the last one.
            settle: ms(if nodes < 3 { 25_000 } else { 15_000 }),
            topics,
            ephemeral: rng.random_range(0..=topics / 2),
            publishers: rng.random_range(1..=4),
            subscribers: rng.random_range(4..=12),
            pattern_readers: 1,
            outbound: true,
            actions: ActionLoad::LIGHT,
            pace: ms([10, 30, 100][rng.random_range(0..3)]),
            payload: [64, 64, 1_000][rng.random_range(0..3)],
            ..Self::healthy(seed, nodes)
        };
        let proxies = rng.random_bool(0.3);
        let mut faults = plan.faults.clone();
        faults.extend(proxies.then_some(Kind::Calls));
        let plan = Self {
            proxies,
            faults,
            member_data: [8, 8, 500][rng.random_range(0..3)],
            frozen_time: ms([0, 0, 25_000][rng.random_range(0..3)]),
            scrub_every: ms([5_000, 20_000, 3_600_000][rng.random_range(0..3)]),
            quotas: seed.is_multiple_of(2),
            ..plan
        };
        // With more nodes, the shares depend on the placement.
        if seed.is_multiple_of(5) && plan.nodes <= 3 {
            return plan.with_flood();
        }
        match rng.random_bool(0.9) {
            true => plan.with_history_in_files(),
            false => plan,
        }
    }

    /// Adds a flood. The other load becomes light, so that a small share holds it, and a small flood
    /// fills that.
    pub fn with_flood(self) -> Self {
        Self {
            flood: true,
            retains_all: true,
            history_budget: 16 * MIN_HISTORY_BUDGET,
            publishers: self.publishers.min(2),
            pace: Duration::from_millis(100),
            payload: 64,
            ..self
        }
    }

    /// Chooses a history budget far below what the load publishes. A light load gets larger payloads,
    /// because the budget has a minimum.
    fn with_history_in_files(self) -> Self {
        let plan = Self {
            retains_all: true,
            ..self
        };
        let rounds = (plan.fault_time + plan.settle).div_duration_f64(plan.pace);
        let retaining = plan.topics - plan.ephemeral - usize::from(plan.trimmed_topic().is_some());
        let share = retaining as f64 / plan.topics as f64 * (3.0 / plan.nodes as f64).min(1.0);
        let messages = (rounds * plan.publishers as f64 * share) as u64;
        let needed = (OFFERED_PER_BUDGET * MIN_HISTORY_BUDGET / messages).min(MAX_PAYLOAD);
        let payload = needed.max(plan.payload as u64);
        Self {
            payload: payload as usize,
            history_budget: (messages * payload / OFFERED_PER_BUDGET).max(MIN_HISTORY_BUDGET),
            ..plan
        }
    }

    /// Returns the durable topic that retains only a few messages while the others retain all, so
    /// that merges have something to drop.
    pub fn trimmed_topic(&self) -> Option<String> {
        let has_several = self.retains_all && self.topics - self.ephemeral > 2;
        has_several.then(|| self.topic(self.topics - 1))
    }

    /// Returns the topics that must not lose a message.
    pub fn whole_topics(&self) -> Vec<String> {
        let mut whole = Vec::from_iter((self.ephemeral..self.topics).map(|n| self.topic(n)));
        whole.retain(|topic| self.retains_all && self.trimmed_topic().as_ref() != Some(topic));
        whole
    }

    /// Returns the name of topic `n`.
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
