//! The state that all tasks of a run share: the plan, the checker, counters and latencies.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_checker::OnlineChecker;
use fanfare_client::{Endpoints, Machine, Transport, Via};
use fanfare_core::name::TopicName;
use fanfare_host::{Counter, Gauge};
use hdrhistogram::Histogram;
use parking_lot::Mutex;

use super::latency::{histogram, record_latency};
use super::outcome::Gaps;
use super::plan::Plan;

/// The maximum number of distinct reasons per counter. The rest are counted as "other".
const MAX_REASONS: usize = 16;

pub(super) const VIAS: [(Via, &str); 3] =
    [(Via::Grpc, "grpc"), (Via::Http, "http"), (Via::Ws, "ws")];
pub(super) const TRANSPORTS: [Transport; 6] = [
    Transport::Ws,
    Transport::Sse,
    Transport::LongPoll,
    Transport::Poll,
    Transport::Tail,
    Transport::Grpc,
];

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Subscribers are being attached.
    Connecting,
    /// Load is running, but is not measured yet.
    Warmup,
    /// Load is running and is measured.
    Measuring,
    /// Publishing has stopped, and the publishers wait for outstanding acks.
    Settling,
    /// Subscribers read up to the last ack.
    Reading,
    /// The run is over, and all remaining tasks stop.
    Over,
}

/// A progress report for display.
#[derive(Clone, Debug)]
pub struct Progress {
    pub phase: Phase,
    /// How long the load has been running.
    pub at: Duration,
    /// The planned duration of the load.
    pub of: Duration,
    /// The number of subscribers that are attached.
    pub attached: u64,
    pub subscribers: u64,
    /// Acks per second since the last report.
    pub acks: f64,
    /// Deliveries per second since the last report.
    pub deliveries: f64,
    /// The p99 latencies so far, in µs. `None` before the first sample.
    pub ack_p99: Option<u64>,
    pub delivery_p99: Option<u64>,
    pub verdicts: u64,
}

/// The counters and latencies of one transport.
#[derive(Debug)]
pub(super) struct TransportStats {
    /// The count over the whole run.
    pub(super) all: Counter,
    /// The count during the measurement.
    pub(super) measured: Counter,
    latency: Mutex<Histogram<u64>>,
}

impl Default for TransportStats {
    fn default() -> Self {
        Self {
            all: Counter::default(),
            measured: Counter::default(),
            latency: Mutex::new(histogram()),
        }
    }
}

impl TransportStats {
    pub(super) fn latency(&self) -> Histogram<u64> {
        self.latency.lock().clone()
    }

    fn p99(&self) -> Option<u64> {
        let latency = self.latency.lock();
        (!latency.is_empty()).then(|| latency.value_at_quantile(0.99))
    }
}

/// Counters keyed by reason.
#[derive(Debug, Default)]
pub(super) struct Reasons<T = u64>(Mutex<BTreeMap<String, T>>);

impl<T: Clone + Default> Reasons<T> {
    pub(super) fn count(&self, reason: String, count: impl FnOnce(&mut T)) {
        let mut all = self.0.lock();
        let known = all.len() < MAX_REASONS || all.contains_key(&reason);
        let reason = if known { reason } else { "other".to_owned() };
        count(all.entry(reason).or_default());
    }

    pub(super) fn all(&self) -> BTreeMap<String, T> {
        self.0.lock().clone()
    }
}

impl Reasons {
    pub(super) fn add(&self, reason: impl Into<String>) {
        self.count(reason.into(), |count| *count += 1);
    }
}

/// The state that all tasks of a run share.
pub(super) struct Shared {
    pub(super) plan: Plan,
    pub(super) machine: Machine,
    pub(super) run_id: u32,
    pub(super) topics: Vec<TopicName>,
    pub(super) watch: OnlineChecker,
    /// The number of drafts that each publisher has submitted.
    pub(super) submitted: Vec<AtomicU64>,
    pub(super) published: [TransportStats; VIAS.len()],
    pub(super) delivered: [TransportStats; TRANSPORTS.len()],
    pub(super) unsent: Counter,
    pub(super) refused: Reasons,
    pub(super) unknown: Reasons,
    pub(super) attached: Gauge,
    pub(super) sessions: Counter,
    pub(super) drops: Counter,
    pub(super) cuts: Reasons,
    pub(super) failed: Reasons,
    pub(super) foreign: Counter,
    pub(super) gaps: Reasons<Gaps>,
    /// The measurement window on the run's clock. It is set when the load begins.
    window: OnceLock<(Duration, Duration)>,
}

impl Shared {
    pub(super) fn new(plan: Plan, machine: Machine, run_id: u32, topics: Vec<TopicName>) -> Self {
        Self {
            watch: OnlineChecker::new(topics.iter().map(ToString::to_string).collect()),
            submitted: (0..plan.lanes()).map(|_| AtomicU64::new(0)).collect(),
            published: Default::default(),
            delivered: Default::default(),
            unsent: Counter::default(),
            refused: Reasons::default(),
            unknown: Reasons::default(),
            attached: Gauge::default(),
            sessions: Counter::default(),
            drops: Counter::default(),
            cuts: Reasons::default(),
            failed: Reasons::default(),
            foreign: Counter::default(),
            gaps: Reasons::default(),
            window: OnceLock::new(),
            plan,
            machine,
            run_id,
            topics,
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.machine.clock.now()
    }

    /// Sets the measurement window. Rates count what arrives in it, and latencies what was due in
    /// it.
    pub(super) fn measure(&self, from: Duration, to: Duration) {
        self.window.get_or_init(|| (from, to));
    }

    /// Returns the measurement window, which is empty before the load begins.
    pub(super) fn window(&self) -> (Duration, Duration) {
        self.window.get().copied().unwrap_or_default()
    }

    /// Records an ack or a delivery for a message that was scheduled at `due`.
    pub(super) fn record(&self, way: Option<&TransportStats>, due: Duration) {
        let Some(way) = way else {
            return;
        };
        let now = self.now();
        way.all.inc();
        let (from, to) = self.window();
        if (from..to).contains(&now) {
            way.measured.inc();
        }
        if (from..to).contains(&due) {
            record_latency(&mut way.latency.lock(), now.saturating_sub(due));
        }
    }

    pub(super) fn publish_stats(&self, via: Via) -> Option<&TransportStats> {
        let at = VIAS.iter().position(|row| row.0 == via)?;
        self.published.get(at)
    }

    pub(super) fn delivery_stats(&self, transport: Transport) -> Option<&TransportStats> {
        let at = TRANSPORTS.iter().position(|row| *row == transport)?;
        self.delivered.get(at)
    }

    /// Returns true if publisher `lane` has submitted its draft `n`.
    pub(super) fn was_submitted(&self, lane: usize, n: u64) -> bool {
        let count = self.submitted.get(lane);
        count.is_some_and(|count| n < count.load(Ordering::Acquire))
    }

    /// Returns the endpoints for client `n`, rotated so that clients start on different nodes.
    pub(super) fn endpoints(&self, n: usize) -> Endpoints {
        let mut endpoints = self.plan.endpoints.clone();
        for list in [&mut endpoints.edges, &mut endpoints.grpc] {
            let by = n.checked_rem(list.len()).unwrap_or(0);
            list.rotate_left(by);
        }
        endpoints
    }

    pub(super) fn acks(&self) -> u64 {
        self.published.iter().map(|way| way.all.get()).sum()
    }

    pub(super) fn deliveries(&self) -> u64 {
        self.delivered.iter().map(|way| way.all.get()).sum()
    }

    /// Returns the highest p99 among the transports, for acks and for deliveries.
    pub(super) fn p99s(&self) -> (Option<u64>, Option<u64>) {
        let worst = |all: &[TransportStats]| all.iter().filter_map(TransportStats::p99).max();
        (worst(&self.published), worst(&self.delivered))
    }
}

/// Converts a position to the checker's type.
pub(super) fn checker_position(at: fanfare_core::position::Position) -> fanfare_checker::Position {
    fanfare_checker::Position {
        epoch: at.epoch.0,
        offset: at.offset.0,
    }
}
