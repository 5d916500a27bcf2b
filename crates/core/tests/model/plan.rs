//! Turns a seed into a plan: the size of the world, its kinds of faults, and its steps. Each step
//! has its own seed, so removing one does not change the others.

use crate::rng::Rng;

/// The plan of one run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) history: History,
    pub(crate) size: Size,
    pub(crate) steps: Vec<Step>,
}

/// Where the shards keep their history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum History {
    /// As below feature level 9. Old logs are replayed in this way.
    InMemory,
    /// In memory, until a step raises the feature level.
    Upgraded,
    OnDisk,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) nodes: u64,
    pub(crate) shards: u32,
    pub(crate) subscribers: usize,
    pub(crate) publishers: usize,
    /// The number of unread items that a session's connection can buffer.
    pub(crate) room: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) kind: Kind,
    pub(crate) rng: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Runs this many due actions in random order: deliver, apply, commit, read …
    Run(u32),
    /// Runs all due actions.
    Settle,
    /// Advances time by this many milliseconds.
    Wait(u64),
    Publish,
    /// An idempotency key is resent: after an unknown outcome, long after its ack, or with a
    /// different payload.
    Resend,
    /// A publisher's connection breaks.
    DisconnectPublisher,
    /// A subscriber without a session opens one.
    Subscribe,
    /// A session breaks and loses its items in flight. The subscriber may reconnect elsewhere at
    /// once.
    Drop,
    /// A subscriber stops or resumes reading.
    Stall,
    Elect,
    /// A leader is asked to hand over to another replica.
    Transfer,
    /// Deposed leaders learn that they no longer lead.
    NotifyDeposed,
    Crash,
    Restart,
    Snapshot,
    InstallSnapshot,
    /// Nothing is delivered between two nodes, until `Release`.
    PauseLink,
    Release,
    /// The connections between two nodes break.
    Break,
    /// A message from a leader is lost, although the connection stays open.
    DropMessage,
    /// A message from a leader is duplicated.
    DuplicateMessage,
    /// A read request or its response is lost.
    LoseRead,
    /// A leader's send queue for a link is full.
    OutboxFull,
    Rules,
    Create,
    Delete,
    Trim,
    /// Idle ephemeral streams are dropped.
    Forget,
    /// The feature level is raised to the newest.
    Upgrade,
    /// Many topics get large messages, and a trickle of tiny ones may follow.
    Burst,
    DeleteMessages,
    /// A topic's own rules change.
    OwnRules,
    /// A checkpoint begins, or is finished.
    Flush,
    Merge,
    /// A replica drops all the rows that it can.
    Evict,
    /// A leader begins to look for topics to forget.
    Sweep,
    /// All topics of a replica are compared with the ledger.
    Inspect,
    /// A replica reads a topic from a random position on.
    Browse,
    /// A row or a message in a replica's files becomes unreadable, until `Mend`.
    Damage,
    Mend,
}

/// The weight of each kind, and whether it is a fault that a seed may leave out.
const WEIGHTS: &[(Kind, u64, bool)] = &[
    (Kind::Settle, 4, false),
    (Kind::Publish, 60, false),
    (Kind::Resend, 8, true),
    (Kind::DisconnectPublisher, 2, true),
    (Kind::Subscribe, 25, false),
    (Kind::Drop, 10, true),
    (Kind::Stall, 6, true),
    (Kind::Elect, 5, true),
    (Kind::Transfer, 4, true),
    (Kind::NotifyDeposed, 4, false),
    (Kind::Crash, 2, true),
    (Kind::Restart, 4, false),
    (Kind::Snapshot, 4, true),
    (Kind::InstallSnapshot, 4, true),
    (Kind::PauseLink, 3, true),
    (Kind::Release, 4, false),
    (Kind::Break, 4, true),
    (Kind::DropMessage, 3, true),
    (Kind::DuplicateMessage, 4, true),
    (Kind::LoseRead, 3, true),
    (Kind::OutboxFull, 3, true),
    (Kind::Rules, 3, true),
    (Kind::Create, 2, true),
    (Kind::Delete, 3, true),
    (Kind::Trim, 2, true),
    (Kind::Forget, 2, true),
];

/// The additional kinds of a world with history on disk.
const DISK_WEIGHTS: &[(Kind, u64, bool)] = &[
    (Kind::Burst, 7, true),
    (Kind::DeleteMessages, 10, true),
    (Kind::Rules, 6, true),
    (Kind::OwnRules, 3, true),
    (Kind::Flush, 10, true),
    (Kind::Merge, 10, true),
    (Kind::Evict, 4, true),
    (Kind::Sweep, 4, true),
    (Kind::Inspect, 6, false),
    (Kind::Browse, 10, false),
    (Kind::Damage, 6, true),
    (Kind::Mend, 4, false),
];

impl Plan {
    pub(crate) fn new(seed: u64) -> Self {
        // Even and odd seeds run on different threads, and both get the same mix.
        let history = match seed / 2 % 4 {
            0 => History::InMemory,
            1 => History::Upgraded,
            _ => History::OnDisk,
        };
        Self::with(seed, history)
    }

    pub(crate) fn with(seed: u64, history: History) -> Self {
        let mut rng = Rng::new(seed);
        let size = Size {
            nodes: [1, 3, 3, 3, 4][rng.below(5)],
            shards: [1, 1, 2][rng.below(3)],
            subscribers: 2 + rng.below(4),
            publishers: 1 + rng.below(3),
            room: 2 + rng.below(10),
        };
        let mut kinds: Vec<(Kind, u64)> = Vec::new();
        let on_disk = DISK_WEIGHTS.iter().filter(|_| history != History::InMemory);
        for (kind, weight, fault) in WEIGHTS.iter().chain(on_disk) {
            if !fault || !rng.one_in(3) {
                kinds.push((*kind, *weight));
            }
        }
        let total: u64 = kinds.iter().map(|(_, weight)| weight).sum();
        let count = 80 + rng.below(120);
        let max_actions = [4, 20, 60][rng.below(3)];
        let wait_one_in = [3, 6, 12][rng.below(3)];
        let mut steps: Vec<Step> = (0..count)
            .flat_map(|_| {
                let work = Kind::Run(1 + u32::try_from(rng.below(max_actions)).unwrap_or(0));
                let kind = if rng.one_in(wait_one_in) {
                    Kind::Wait(wait(&mut rng))
                } else {
                    pick_weighted(&kinds, rng.next() % total)
                };
                [kind, work].map(|kind| Step {
                    kind,
                    rng: rng.next(),
                })
            })
            .collect();
        if history == History::Upgraded {
            let kind = Kind::Upgrade;
            steps.insert(rng.below(steps.len() / 2), Step { kind, rng: 0 });
        }
        Self {
            seed,
            history,
            size,
            steps,
        }
    }
}

fn pick_weighted(kinds: &[(Kind, u64)], mut at: u64) -> Kind {
    for (kind, weight) in kinds {
        match at.checked_sub(*weight) {
            None => return *kind,
            Some(rest) => at = rest,
        }
    }
    Kind::Publish
}

/// Returns a wait that is usually short, but sometimes long enough for windows to end, history to
/// expire or a day to pass.
fn wait(rng: &mut Rng) -> u64 {
    match rng.below(200) {
        0 => rng.within(80_000_000, 100_000_000),
        1..4 => rng.within(3_000_000, 8_000_000),
        4..14 => rng.within(10_000, 200_000),
        14..50 => rng.within(1_000, 4_000),
        _ => rng.within(1, 600),
    }
}
