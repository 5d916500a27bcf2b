//! Executes a run: connects to the nodes, attaches the subscribers, publishes, waits for the
//! remaining deliveries, verifies them and cleans up. An interrupt shortens the run.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fanfare_client::{Address, Admin, AdminError, Endpoints, Machine, ServerError, Stopped};
use fanfare_core::name::TopicName;
use fanfare_core::rule::RuleLayer;
use futures_util::StreamExt as _;
use futures_util::stream::{FuturesUnordered, iter};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinError, JoinHandle};

use super::limits::Limits;
use super::outcome::Outcome;
use super::payload::MIN_PAYLOAD_BYTES;
use super::plan::Plan;
use super::publishing::PublisherTask;
use super::shared::{Phase, Progress, Shared};
use super::subscribing::SubscriberTask;
use super::usage::Usage;

/// Timeout for connecting to an endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of subscribers that attach concurrently, and of topics that are created or deleted
/// concurrently.
const CONCURRENCY: usize = 64;
/// Interval between progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long an interrupted run may take to finish.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for deleting the topics.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);
/// The approximate size of a frame without its payload.
const FRAME_OVERHEAD: usize = 120;

/// The reason why a run could not be executed.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// The plan is invalid.
    #[error("{0}")]
    Plan(String),
    /// No node was reachable at any address of a required kind.
    #[error("no node could be reached: {0}")]
    Unreachable(String),
    /// A node rejected a request that the run depends on. The error code gives the reason.
    #[error("{0}")]
    Refused(Box<ServerError>),
    /// An operation on the local machine failed.
    #[error("this machine: {0}")]
    Machine(String),
}

/// Executes the plan, and calls `on_progress` with the progress every second.
///
/// `interrupts` counts interrupts. After the first, nothing new is published and the messages in
/// flight get 5 s. The second ends the run.
pub async fn run(
    mut plan: Plan,
    machine: Machine,
    interrupts: watch::Receiver<u32>,
    on_progress: impl FnMut(&Progress),
) -> Result<Outcome, BenchError> {
    check(&plan)?;
    let run_id = u32::try_from(machine.chance.below(1 << 32)).unwrap_or(0);
    let topics: Option<Vec<TopicName>> = (0..plan.topics).map(|n| plan.topic(run_id, n)).collect();
    let bad = || {
        BenchError::Plan(format!(
            "--prefix: `{}` cannot begin the name of a topic",
            plan.prefix
        ))
    };
    let topics = topics.ok_or_else(bad)?;
    let unreached = remove_unreachable(&mut plan, &machine).await?;
    let mut limits = Vec::new();
    limits.extend(measured_limits(&plan).await?);
    let shared = Arc::new(Shared::new(plan, machine, run_id, topics));
    let ran = async {
        if let Some(rules) = &shared.plan.rules {
            make_topics(&shared.plan, &shared.machine, &shared.topics, rules).await?;
        }
        Runner::new(shared.clone(), interrupts, on_progress)
            .run()
            .await
    };
    let ran = ran.await;
    // Clean up after errors too, because topics created with rules never expire.
    delete_topics(&shared).await;
    let mut outcome = ran?;
    if !outcome.interrupted {
        limits.extend(measured_limits(&shared.plan).await?);
    }
    outcome.limits = limits;
    outcome.unreached = unreached;
    Ok(outcome)
}

fn check(plan: &Plan) -> Result<(), BenchError> {
    let wrong = |why: &str| Err(BenchError::Plan(why.to_owned()));
    if plan.topics == 0 || plan.via.is_empty() {
        return wrong("a run needs a topic and a way to publish");
    }
    if plan.subscribers > 0 && (plan.transports.is_empty() || plan.topics_each == 0) {
        return wrong("subscribers need a transport and a topic");
    }
    if plan.payload.0 < MIN_PAYLOAD_BYTES || plan.payload.1 < plan.payload.0 {
        return Err(BenchError::Plan(format!(
            "a payload must have at least {MIN_PAYLOAD_BYTES} bytes, and its largest size must not be below its \
             smallest"
        )));
    }
    Ok(())
}

/// Removes the unreachable endpoints from the plan and returns them. Fails if none of a required
/// kind is left.
async fn remove_unreachable(plan: &mut Plan, machine: &Machine) -> Result<Vec<String>, BenchError> {
    let (edges, grpc) = plan.endpoints();
    // Topics are created and deleted over gRPC, whichever transports the clients use.
    let needs_admin = plan.rules.is_some() || !plan.keep_topics;
    let mut unreached = Vec::new();
    let Endpoints {
        edges: edge_list,
        grpc: grpc_list,
    } = &mut plan.endpoints;
    for (needed, wanted, list, flag) in [
        (edges, false, edge_list, "--url"),
        (grpc, needs_admin, grpc_list, "--grpc"),
    ] {
        let mut reached = Vec::new();
        let mut why = "an address is needed".to_owned();
        for address in list.drain(..).filter(|_| needed || wanted) {
            match try_connect(machine, &address).await {
                Ok(()) => reached.push(address),
                Err(error) => {
                    why = format!("{flag} {}: {error}", address.url());
                    unreached.extend(needed.then(|| address.url()));
                }
            }
        }
        if needed && reached.is_empty() {
            return Err(BenchError::Unreachable(why));
        }
        *list = reached;
    }
    Ok(unreached)
}

async fn try_connect(machine: &Machine, address: &Address) -> Result<(), String> {
    tokio::select! { biased;
        connected = machine.connector.connect(&address.dial()) => {
            connected.map(drop).map_err(|error| error.to_string())
        }
        () = machine.clock.sleep(CONNECT_TIMEOUT) => Err("no answer in time".to_owned()),
    }
}

async fn measured_limits(plan: &Plan) -> Result<Option<Limits>, BenchError> {
    let Some(dir) = plan.limits.clone() else {
        return Ok(None);
    };
    let bytes = plan.payload.1.saturating_add(FRAME_OVERHEAD);
    let measured = tokio::task::spawn_blocking(move || Limits::measure(Path::new(&dir), bytes));
    let failed = |why: String| BenchError::Machine(format!("its limits: {why}"));
    let limits = measured.await.map_err(|e| failed(e.to_string()))?;
    limits.map(Some).map_err(|e| failed(e.to_string()))
}

async fn make_topics(
    plan: &Plan,
    machine: &Machine,
    topics: &[TopicName],
    rules: &RuleLayer,
) -> Result<(), BenchError> {
    let admin = Admin::new(machine.clone(), &plan.endpoints);
    let mut made = iter(topics)
        .map(|topic| admin.create(topic, rules))
        .buffer_unordered(CONCURRENCY);
    while let Some(made) = made.next().await {
        made.map_err(|error| match error {
            AdminError::Refused(error) => BenchError::Refused(error),
            AdminError::Unreachable(why) | AdminError::NoAnswer(why) => {
                BenchError::Unreachable(format!("--grpc, to create topics: {why}"))
            }
        })?;
    }
    Ok(())
}

/// Deletes the run's topics until the timeout. The messages of any others expire by age anyway.
async fn delete_topics(shared: &Shared) {
    if shared.plan.keep_topics || shared.plan.endpoints.grpc.is_empty() {
        return;
    }
    let admin = Admin::new(shared.machine.clone(), &shared.plan.endpoints);
    let deleting = iter(&shared.topics)
        .map(|topic| admin.delete(topic, None))
        .buffer_unordered(CONCURRENCY)
        .for_each(|deleted| {
            if let Err(error) = deleted {
                tracing::debug!(%error, "a topic of the run could not be deleted");
            }
            std::future::ready(())
        });
    tokio::select! { biased;
        () = deleting => {}
        () = shared.machine.clock.sleep(CLEANUP_TIMEOUT) => {}
    }
}

/// The tasks of a run, and the state that monitors them.
struct Runner<F> {
    shared: Arc<Shared>,
    interrupts: watch::Receiver<u32>,
    on_progress: F,
    phase: watch::Sender<Phase>,
    readers: FuturesUnordered<JoinHandle<SubscriberTask>>,
    lanes: FuturesUnordered<JoinHandle<()>>,
    done: Vec<SubscriberTask>,
    /// When the next progress report is due.
    tick: Duration,
    /// The time of the last report, and the numbers of acks and deliveries at that time.
    last: (Duration, u64, u64),
    began: Duration,
    usage: Option<Usage>,
    own: Option<Usage>,
}

impl<F: FnMut(&Progress)> Runner<F> {
    fn new(shared: Arc<Shared>, interrupts: watch::Receiver<u32>, on_progress: F) -> Self {
        let now = shared.now();
        Self {
            shared,
            interrupts,
            on_progress,
            phase: watch::Sender::new(Phase::Connecting),
            readers: FuturesUnordered::new(),
            lanes: FuturesUnordered::new(),
            done: Vec::new(),
            tick: now,
            last: (now, 0, 0),
            began: now,
            usage: None,
            own: None,
        }
    }

    async fn run(mut self) -> Result<Outcome, BenchError> {
        self.attach().await?;
        self.load().await?;
        let settled = self.settle().await;
        self.phase.send_replace(Phase::Over);
        while let Some(read) = self.readers.next().await {
            self.on_read(read);
        }
        while let Some(ended) = self.lanes.next().await {
            on_ended(ended);
        }
        let shared = &self.shared;
        if settled {
            self.done.iter().for_each(SubscriberTask::report_losses);
        }
        let count = |is: fn(&SubscriberTask) -> bool| {
            let readers = self.done.iter().filter(|read| is(read));
            u64::try_from(readers.count()).unwrap_or(u64::MAX)
        };
        let (behind, unread) = (
            count(SubscriberTask::is_behind),
            count(SubscriberTask::left_unread),
        );
        let mut outcome = Outcome::collect(shared, shared.now());
        outcome.interrupted = self.interrupted() > 0;
        outcome.delivered.behind = behind;
        outcome.delivered.unread = unread;
        outcome.servers = self.usage.map(|usage| usage.used()).unwrap_or_default();
        let own = self.own.and_then(|usage| usage.used().first().copied());
        outcome.own = own.map(|(_, used)| used).unwrap_or_default();
        Ok(outcome)
    }

    fn interrupted(&self) -> u32 {
        *self.interrupts.borrow()
    }

    /// Waits until every subscriber is attached or has failed.
    async fn attach(&mut self) -> Result<(), BenchError> {
        let gate = Arc::new(Semaphore::new(CONCURRENCY));
        for n in 0..self.shared.plan.subscribers {
            let reader = SubscriberTask::new(self.shared.clone(), n);
            let reading = reader.run(gate.clone(), self.phase.subscribe());
            self.readers.push(self.shared.machine.tasks.spawn(reading));
        }
        let all = self.readers.len();
        let here = |runner: &Self| {
            let attached = usize::try_from(runner.shared.attached.get()).unwrap_or(usize::MAX);
            attached.saturating_add(runner.done.len()) >= all
        };
        while self.interrupted() == 0 && !here(self) {
            self.wait(POLL_INTERVAL).await;
        }
        let mut stopped = self.done.iter().filter_map(|read| read.stopped.as_ref());
        match stopped.next() {
            Some(why) if self.done.len() == all => Err(match why {
                Stopped::Told(error) => BenchError::Refused(error.clone()),
                Stopped::NoTopics | Stopped::NoAddress(_) | Stopped::Unreachable(_) => {
                    BenchError::Unreachable(why.to_string())
                }
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Publishes during the warm-up and then the measurement.
    async fn load(&mut self) -> Result<(), BenchError> {
        let Plan { warmup, time, .. } = self.shared.plan;
        let begin = self.shared.now();
        self.began = begin;
        self.last = (begin, self.shared.acks(), self.shared.deliveries());
        let (from, to) = (begin + warmup, begin + warmup + time);
        self.shared.measure(from, to);
        if self.interrupted() > 0 {
            return Ok(());
        }
        for lane in 0..self.shared.plan.lanes() {
            let lane = PublisherTask::start(self.shared.clone(), lane);
            let publishing = lane.run(begin, self.phase.subscribe());
            self.lanes.push(self.shared.machine.tasks.spawn(publishing));
        }
        self.phase.send_replace(Phase::Warmup);
        self.until(from).await;
        let failed = |e: std::io::Error| BenchError::Machine(format!("--server-pid: {e}"));
        self.usage = Some(Usage::begin(&self.shared.plan.servers).map_err(failed)?);
        self.own = Usage::begin(&[std::process::id()]).ok();
        self.phase.send_replace(Phase::Measuring);
        self.until(to).await;
        for usage in self.usage.iter_mut().chain(&mut self.own) {
            usage.sample();
        }
        Ok(())
    }

    async fn until(&mut self, at: Duration) {
        while self.interrupted() == 0 && self.shared.now() < at {
            let left = at.saturating_sub(self.shared.now());
            self.wait(left).await;
        }
    }

    /// Waits for outstanding acks and deliveries. Returns false if an interrupt cut the wait short.
    async fn settle(&mut self) -> bool {
        self.phase.send_replace(Phase::Settling);
        let settle = self.shared.plan.settle;
        let mut last_counts = (self.shared.deliveries(), self.shared.acks());
        let begin = self.shared.now();
        let mut since = begin;
        loop {
            if self.lanes.is_empty() {
                self.phase.send_if_modified(|phase| {
                    let changes = *phase == Phase::Settling;
                    *phase = Phase::Reading;
                    changes
                });
                if self.readers.is_empty() {
                    return true;
                }
            }
            self.wait(POLL_INTERVAL).await;
            let now = self.shared.now();
            let counts = (self.shared.deliveries(), self.shared.acks());
            if std::mem::replace(&mut last_counts, counts) != counts {
                since = now;
            }
            let interrupted = self.interrupted();
            let hurried = interrupted == 1 && now >= begin.saturating_add(INTERRUPT_TIMEOUT);
            if interrupted > 1 || hurried {
                return false;
            }
            // Publishers stop after their own timeout.
            if self.lanes.is_empty() && now >= since.saturating_add(settle) {
                return interrupted == 0;
            }
        }
    }

    /// Waits up to `most` for an event, and reports progress if that is due.
    async fn wait(&mut self, most: Duration) {
        let now = self.shared.now();
        let at = now.saturating_add(most).min(self.tick.max(now));
        let clock = self.shared.machine.clock.clone();
        tokio::select! { biased;
            Some(read) = self.readers.next(), if !self.readers.is_empty() => self.on_read(read),
            Some(ended) = self.lanes.next(), if !self.lanes.is_empty() => on_ended(ended),
            Ok(()) = self.interrupts.changed() => {}
            () = clock.sleep_until(at) => {}
        }
        if self.shared.now() >= self.tick {
            self.report_progress();
        }
    }

    fn report_progress(&mut self) {
        let shared = &self.shared;
        let now = shared.now();
        self.tick = now.saturating_add(PROGRESS_INTERVAL);
        for usage in self
            .usage
            .iter_mut()
            .filter(|_| *self.phase.borrow() == Phase::Measuring)
        {
            usage.sample();
        }
        let (acks, deliveries) = (shared.acks(), shared.deliveries());
        let (last, acks_then, deliveries_then) =
            std::mem::replace(&mut self.last, (now, acks, deliveries));
        let span = now.saturating_sub(last).as_secs_f64().max(0.001);
        let (ack_p99, delivery_p99) = shared.p99s();
        let phase = *self.phase.borrow();
        let loaded = !matches!(phase, Phase::Connecting);
        let progress = Progress {
            phase,
            at: if loaded {
                now.saturating_sub(self.began)
            } else {
                Duration::ZERO
            },
            of: shared.plan.warmup.saturating_add(shared.plan.time),
            attached: shared.attached.get(),
            subscribers: u64::try_from(shared.plan.subscribers).unwrap_or(u64::MAX),
            acks: acks.saturating_sub(acks_then) as f64 / span,
            deliveries: deliveries.saturating_sub(deliveries_then) as f64 / span,
            ack_p99,
            delivery_p99,
            verdicts: shared.watch.verdicts(),
        };
        (self.on_progress)(&progress);
    }

    fn on_read(&mut self, read: Result<SubscriberTask, JoinError>) {
        match read {
            Ok(read) => self.done.push(read),
            Err(error) => tracing::error!(%error, "a subscriber of the run failed"),
        }
    }
}

fn on_ended(ended: Result<(), JoinError>) {
    if let Err(error) = ended {
        tracing::error!(%error, "a publisher of the run failed");
    }
}
