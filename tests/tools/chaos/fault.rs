//! The named faults, and the mixes of faults that a run draws from.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

macro_rules! faults {
    ($($(#[doc = $doc:literal])+ $variant:ident $name:literal $hold:expr;)*) => {
        /// A fault that can be injected into the cluster.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fault {
            $($(#[doc = $doc])+ $variant,)*
        }

        impl Fault {
            /// All faults.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name used in plans and reports.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns the range of its duration, in seconds.
            pub fn seconds(self) -> RangeInclusive<u64> {
                match self {
                    $(Self::$variant => $hold,)*
                }
            }
        }
    };
}

faults! {
    /// `kill -9` of the node that leads most shards.
    KillLeader "kill-leader" 1..=15;
    /// `kill -9` of any node.
    Kill "kill" 1..=15;
    /// `kill -9` of two nodes at once.
    KillMajority "kill-majority" 1..=8;
    /// SIGSTOP of the node that leads most shards.
    Pause "pause" 2..=20;
    /// Any node is suspended with the cgroup freezer.
    Freeze "freeze" 2..=20;
    /// SIGSTOP of all nodes.
    PauseAll "pause-all" 2..=10;
    /// A node is disconnected from the peer network; its clients still reach it.
    PartNode "part-node" 5..=30;
    /// A node is disconnected from the client network; its peers still reach it.
    PartClients "part-clients" 5..=30;
    /// Packets from one node to another are dropped; the reverse direction works.
    OneWay "one-way" 5..=30;
    /// A firewall closes a node's peer port; the node's own connections work.
    ClosedPort "closed-port" 10..=30;
    /// Two nodes do not reach each other, and the third reaches both.
    Bridge "bridge" 5..=30;
    /// A share of the packets between a node and its peers is lost, both ways.
    Loss "loss" 5..=30;
    /// Connections of a node with its peers are reset again and again.
    Reset "reset" 5..=30;
    /// Traffic between a node and its peers is delayed.
    Delay "delay" 5..=30;
    /// Connections between a node and its peers end at one side only.
    HalfClose "half-close" 5..=30;
    /// A node's peers execute its requests, but the responses are lost.
    Unanswered "unanswered" 5..=30;
    /// Replicas of the metadata group do not reach each other; all others do.
    MetadataCut "metadata-cut" 20..=60;
    /// A node's bandwidth to its peers is limited to between 0.25 and 2 Mbit/s.
    Narrow "narrow" 5..=30;
    /// A volume with half the reserve left.
    FullDisk "full-disk" 10..=40;
    /// Each sync of a node takes longer.
    SlowDisk "slow-disk" 10..=40;
    /// The syncs of a node do not return until the fault ends.
    HungDisk "hung-disk" 10..=40;
    /// A sync fails, so the node exits and is restarted.
    SyncError "sync-error" 2..=10;
    /// The kernel makes the volume read-only after an error.
    ReadOnly "read-only" 5..=20;
    /// Bytes of a stopped node's log are flipped.
    BitRot "bit-rot" 1..=5;
    /// Bytes of a stopped node's history files are flipped, and a scrub must repair that.
    HistoryRot "history-rot" 1..=5;
    /// One volume loses what was not flushed, and its node dies.
    PowerOne "power-one" 1..=10;
    /// All volumes lose what was not flushed within a moment, and all nodes die.
    PowerAll "power-all" 1..=5;
    /// A node's wall clock jumps.
    Clock "clock" 10..=30;
    /// A node's wall clock jumps back and forth every second.
    ClockStrobe "clock-strobe" 10..=20;
    /// A node has a tenth of a core.
    Cpu "cpu" 20..=40;
    /// A node is stopped gracefully and restarted.
    Restart "restart" 0..=2;
    /// An operator command transfers all of a node's leaderships to the other nodes.
    Transfer "transfer" 0..=2;
    /// A fourth node joins, takes its share, and is removed.
    Join "join" 5..=30;
    /// A node loses its disk. A spare node replaces it, and then a new node with the old name
    /// replaces the spare.
    Wipe "wipe" 0..=5;
    /// All nodes are restarted gracefully, one at a time, with a new binary if there is one.
    Roll "roll" 0..=2;
    /// `kill -9` of an edge node.
    KillEdge "kill-edge" 1..=15;
    /// An edge node is suspended with the cgroup freezer.
    PauseEdge "pause-edge" 2..=20;
    /// An edge node is disconnected from the peer network; its clients still reach it.
    PartEdge "part-edge" 5..=30;
    /// Many subscribers reconnect at once. It lasts until they have caught up.
    Storm "storm" 0..=2;
    /// `kill -9` of both nodes of a zone. It is last, because only the others suit three nodes.
    KillZone "kill-zone" 5..=20;
}

impl Fault {
    /// Returns true if the shards led by the affected node must have a new leader or term
    /// afterwards.
    pub fn changes_leaders(self) -> bool {
        matches!(
            self,
            Self::KillLeader
                | Self::KillMajority
                | Self::KillZone
                | Self::PartNode
                | Self::ClosedPort
                | Self::Unanswered
                | Self::HungDisk
                | Self::PowerAll
                | Self::SyncError
                | Self::ReadOnly
                | Self::Restart
                | Self::Transfer
                | Self::Wipe
                | Self::Roll
        )
    }

    /// Returns true if no other fault may run concurrently: losing a second disk would lose acked
    /// messages, a rolling restart and a scrub need a healthy cluster, the shards must keep
    /// their majorities without a zone, and a storm must cause no election.
    pub fn is_exclusive(self) -> bool {
        matches!(
            self,
            Self::Wipe | Self::Roll | Self::HistoryRot | Self::KillZone | Self::Storm
        )
    }

    /// Returns true if it needs the spare node, or a replica of every shard on every node.
    pub fn needs_three_nodes(self) -> bool {
        matches!(self, Self::Join | Self::Wipe | Self::Transfer)
    }

    /// Returns true if it affects an edge node.
    pub fn is_for_edge(self) -> bool {
        matches!(self, Self::KillEdge | Self::PauseEdge | Self::PartEdge)
    }

    /// True if it needs the shim for the clock.
    pub fn needs_clock_shim(self) -> bool {
        matches!(self, Self::Clock | Self::ClockStrobe)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(raw: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|fault| fault.as_str() == raw);
        found.copied().ok_or(format!("no such fault: {raw}"))
    }
}

/// The faults of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mix {
    Nothing,
    Kill,
    Pause,
    Partitions,
    Disk,
    Power,
    Clock,
    Members,
    Everything,
    Zones,
}

impl Mix {
    /// All mixes, in the order of the nightly run.
    pub const ALL: [Self; 10] = [
        Self::Nothing,
        Self::Kill,
        Self::Pause,
        Self::Partitions,
        Self::Disk,
        Self::Power,
        Self::Clock,
        Self::Members,
        Self::Everything,
        Self::Zones,
    ];

    /// Returns the name of the mix.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Partitions => "partitions",
            Self::Disk => "disk",
            Self::Power => "power",
            Self::Clock => "clock",
            Self::Members => "members",
            Self::Everything => "everything",
            Self::Zones => "zones",
        }
    }

    /// The faults it draws from.
    pub fn faults(self) -> &'static [Fault] {
        match self {
            Self::Nothing => &[],
            Self::Kill => &[
                Fault::KillLeader,
                Fault::Kill,
                Fault::KillMajority,
                Fault::Restart,
                Fault::Transfer,
                Fault::KillEdge,
                Fault::Storm,
            ],
            Self::Pause => &[
                Fault::Pause,
                Fault::Freeze,
                Fault::PauseAll,
                Fault::PauseEdge,
            ],
            Self::Partitions => &[
                Fault::PartNode,
                Fault::PartClients,
                Fault::OneWay,
                Fault::ClosedPort,
                Fault::Bridge,
                Fault::Loss,
                Fault::Reset,
                Fault::Narrow,
                Fault::Delay,
                Fault::HalfClose,
                Fault::Unanswered,
                Fault::MetadataCut,
                Fault::PartEdge,
            ],
            Self::Disk => &[
                Fault::FullDisk,
                Fault::SlowDisk,
                Fault::HungDisk,
                Fault::SyncError,
                Fault::ReadOnly,
            ],
            Self::Power => &[
                Fault::PowerAll,
                Fault::PowerOne,
                Fault::BitRot,
                Fault::HistoryRot,
            ],
            Self::Clock => &[Fault::Clock, Fault::ClockStrobe, Fault::Cpu],
            Self::Members => &[Fault::Join, Fault::Wipe, Fault::Roll, Fault::Kill],
            Self::Everything => &Fault::ALL[..Fault::KillZone as usize],
            Self::Zones => &[Fault::KillZone],
        }
    }
}

impl FromStr for Mix {
    type Err = String;

    fn from_str(raw: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|mix| mix.as_str() == raw);
        let names: Vec<&str> = Self::ALL.iter().map(|mix| mix.as_str()).collect();
        found.ok_or_else(|| format!("no such mix: {raw}; there are {}", names.join(", ")))
    }
}
