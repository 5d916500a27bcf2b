//! The actor that delivers to hooks and devices, for all shards that this node leads.
//!
//! `core::leader::OutboundScheduler` decides, and `effects` carries its decisions out. Without a
//! backlog, the actor has no timer, and applying an entry does not wake it.

mod effects;
pub(crate) mod push_limits;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::hook::Hooks;
use fanfare_core::id::ShardId;
use fanfare_core::leader::outbound::{Context, Effect, Input, OutboundScheduler, Shards};
use fanfare_core::outbound::call::OutboundStatus;
use fanfare_core::shard::Shard;
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::directory::Directory;
use crate::leadership::Leadership;
use crate::options::BrokerDeps;

/// The number of steps after which a busy actor lets other tasks run.
const STEPS_PER_YIELD: u32 = 4;
/// The maximum number of reads from files. More would crowd out the reads of subscribers.
const MAX_COLD_READS: usize = 4;

#[derive(Default)]
struct Leads(BTreeMap<ShardId, Arc<Leadership>>);

impl Shards for Leads {
    fn read(&self, shard: ShardId) -> Option<Box<dyn Deref<Target = Shard> + '_>> {
        Some(Box::new(self.0.get(&shard)?.replica.read()))
    }

    fn serves(&self, shard: ShardId) -> bool {
        self.0.get(&shard).is_some_and(|lead| {
            lead.serves() && !lead.is_handing_over() && lead.deps.may_call_out()
        })
    }
}

struct State {
    scheduler: OutboundScheduler,
    leads: Arc<Leads>,
    leaders_changed: watch::Receiver<()>,
    hooks: Arc<Hooks>,
    /// The effects that the next step carries out.
    effects: Vec<Effect>,
}

/// Sends to hooks and devices for one node. Never call it while holding the lock of a shard.
pub(crate) struct OutboundActor {
    deps: Arc<BrokerDeps>,
    directory: Arc<Directory>,
    stop: CancellationToken,
    state: Mutex<State>,
    /// The results of effects, whose number `OutboundScheduler` limits.
    inputs: Mutex<Vec<Input>>,
    drains: Mutex<BTreeMap<ShardId, oneshot::Sender<()>>>,
    wake: Arc<Notify>,
    cold_reads: Semaphore,
}

impl OutboundActor {
    pub(crate) fn new(
        deps: &Arc<BrokerDeps>,
        directory: &Arc<Directory>,
        stop: &CancellationToken,
    ) -> Self {
        let state = State {
            scheduler: OutboundScheduler::new(
                |payload| fanfare_rpc::push::parse(payload).ok()?,
                deps.options.is_open,
            )
            .with_max_posts(deps.sender.max_posts()),
            leads: Arc::default(),
            leaders_changed: directory.leaders_changed(),
            hooks: Arc::default(),
            effects: Vec::new(),
        };
        Self {
            deps: Arc::clone(deps),
            directory: Arc::clone(directory),
            stop: stop.clone(),
            state: Mutex::new(state),
            inputs: Mutex::default(),
            drains: Mutex::default(),
            wake: Arc::default(),
            cold_reads: Semaphore::new(MAX_COLD_READS),
        }
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let (mut leaders, mut views) = (self.directory.leaders_changed(), self.deps.view.clone());
        loop {
            for _ in 0..STEPS_PER_YIELD {
                let (due, has_hooks) = self.step();
                if due.is_some_and(|due| due <= self.deps.now()) {
                    continue;
                }
                let timer =
                    OptionFuture::from(due.map(|due| self.deps.groups.clock.sleep_until(due)));
                tokio::select! { biased;
                    () = self.wake.notified() => {}
                    Ok(()) = leaders.changed() => {}
                    Ok(()) = views.changed(), if has_hooks => {}
                    Some(()) = timer => {}
                }
            }
            tokio::task::yield_now().await;
        }
    }

    /// Handles all inputs. Returns the time of the next step, and whether there are hooks.
    fn step(self: &Arc<Self>) -> (Option<Duration>, bool) {
        let inputs = std::mem::take(&mut *self.inputs.lock());
        let (next, leads, effects) = self.with_leads(|scheduler, cx, leads| {
            for (shard, lead) in &leads.0 {
                if let Some(changes) = lead.replica.backlogs.take() {
                    scheduler.on_applied(cx, *shard, changes.backlogged);
                    if let Some(done) = changes.drain {
                        scheduler.drain(*shard, cx.now);
                        self.drains.lock().insert(*shard, done);
                    }
                }
            }
            inputs
                .into_iter()
                .for_each(|input| scheduler.on_input(cx, input));
            let next = (scheduler.poll(cx), scheduler.has_hooks());
            (next, Arc::clone(leads), std::mem::take(&mut cx.effects))
        });
        effects
            .into_iter()
            .for_each(|effect| self.perform(&leads, effect));
        next
    }

    /// Runs a query, or a change that needs no poll.
    pub(crate) fn with<T>(
        &self,
        act: impl FnOnce(&mut OutboundScheduler, &mut Context<'_>) -> T,
    ) -> T {
        self.with_leads(|scheduler, cx, _| act(scheduler, cx))
    }

    /// Runs `act` once the scheduler knows the node's current leaderships and hooks.
    fn with_leads<T>(
        &self,
        act: impl FnOnce(&mut OutboundScheduler, &mut Context<'_>, &Arc<Leads>) -> T,
    ) -> T {
        let state = &mut *self.state.lock();
        let hooks = Arc::clone(&self.deps.view.borrow().hooks);
        if !Arc::ptr_eq(&hooks, &state.hooks) {
            state.scheduler.set_hooks(&hooks);
            self.deps.metrics.set_hooks(&hooks);
            state.hooks = hooks;
        }
        let before = state
            .leaders_changed
            .has_changed()
            .unwrap_or(false)
            .then(|| {
                state.leaders_changed.mark_unchanged();
                std::mem::replace(&mut state.leads, Arc::new(Leads(self.directory.leads())))
            });
        let mut cx = Context {
            shards: &*state.leads,
            now: self.deps.now(),
            wall_ms: self.deps.groups.clock.wall_ms(),
            effects: std::mem::take(&mut state.effects),
        };
        if let Some(before) = before {
            for lead in before.without(&state.leads) {
                state.scheduler.stop(lead.shard, cx.now);
            }
            for lead in state.leads.without(&before) {
                lead.replica.backlogs.connect(&self.wake);
                state.scheduler.start(&mut cx, lead.shard);
            }
        }
        let result = act(&mut state.scheduler, &mut cx, &state.leads);
        state.effects = cx.effects;
        result
    }

    /// Returns the status of all shards that this node leads.
    pub(crate) fn status(&self) -> OutboundStatus {
        let parts: Vec<_> = self.with_leads(|scheduler, cx, leads| {
            leads
                .0
                .keys()
                .filter_map(|shard| scheduler.status(cx, *shard))
                .collect()
        });
        OutboundStatus::merge(&parts)
    }

    /// Lets go of the leaderships that have ended after the actor has stopped.
    pub(crate) fn close(&self) {
        self.with(|_, _| ());
    }

    fn tell(&self, input: Input) {
        self.inputs.lock().push(input);
        self.wake.notify_one();
    }
}

impl Leads {
    /// Iterates over the leaderships that `other` does not have.
    fn without(&self, other: &Self) -> impl Iterator<Item = &Arc<Leadership>> {
        self.0.values().filter(|lead| {
            other
                .0
                .get(&lead.shard)
                .is_none_or(|same| !Arc::ptr_eq(lead, same))
        })
    }
}
