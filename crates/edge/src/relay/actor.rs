//! The `RelayActor` and the supervisor that restarts it.
//!
//! The actor feeds its inbox into `core::relay`, performs the resulting effects, and offers new
//! messages to sessions in rounds. It never waits for a session.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::failures::Failures;
use fanfare_core::link::{Ended, Redirect};
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};

use super::attachment::Attachment;
use super::reading::PageRead;
use super::rounds::{Batch, ROUND_TIME, Rounds, SESSIONS_PER_ROUND, Update};
use super::topic::{Effect, Relay};
use super::{Relays, Work};

/// The entries of the inbox after which the actor reads the clock. Each takes about a microsecond,
/// but a change of leader brings one for every topic.
const ENTRIES_PER_CHECK: usize = 64;

#[derive(Debug)]
pub(crate) enum Msg {
    /// The inbox has new work.
    Kick,
}

struct RelayActor;

struct Args {
    relays: Arc<Relays>,
    worker: usize,
    /// True after a failure, in which any work in progress was lost.
    restarted: bool,
}

struct State {
    relays: Arc<Relays>,
    worker: usize,
    rounds: Rounds,
    /// The number of sessions served since the actor last yielded.
    served: usize,
    /// The time for which it has worked since then.
    worked: Duration,
}

impl Actor for RelayActor {
    type Msg = Msg;
    type State = State;
    type Arguments = Args;

    async fn pre_start(
        &self,
        myself: ActorRef<Msg>,
        Args {
            relays,
            worker,
            restarted,
        }: Args,
    ) -> Result<State, ActorProcessingErr> {
        let mine = &relays.workers[worker];
        *mine.actor.lock() = Some(myself);
        if restarted {
            let (mut effects, mut batch) = (Vec::new(), Batch::default());
            for relay in mine.rows.lock().values() {
                relay.change(&relays.room, |topic| topic.restart(&mut effects));
                relays.perform(relay, &mut effects, &mut batch);
            }
            relays.refresh_helpers(worker);
        }
        mine.kicked.store(false, Ordering::Release);
        mine.kick();
        Ok(State {
            relays,
            worker,
            rounds: Rounds::default(),
            served: 0,
            worked: Duration::ZERO,
        })
    }

    async fn handle(
        &self,
        _myself: ActorRef<Msg>,
        Msg::Kick: Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.relays.state.deps.tracker.fail_point();
        let State {
            relays,
            worker,
            rounds,
            served,
            worked,
        } = state;
        let me = &relays.workers[*worker];
        // The flag is cleared first, so that work that arrives from now on sends another kick.
        me.kicked.store(false, Ordering::Release);
        let work = std::mem::take(&mut *me.inbox.lock());
        let (mut batch, mut effects) = (Batch::default(), Vec::new());
        let clock = &*relays.state.deps.clock;
        let (now, mut deadline) = (
            clock.now(),
            clock.now() + ROUND_TIME.saturating_sub(*worked),
        );
        for (count, piece) in (1_usize..).zip(work) {
            relays.take(piece, now, &mut batch, rounds, &mut effects);
            if count.is_multiple_of(ENTRIES_PER_CHECK) && clock.now() >= deadline {
                tokio::task::yield_now().await;
                (*served, deadline) = (0, clock.now() + ROUND_TIME);
            }
        }
        let is_late = || clock.now() >= deadline;
        for (relay, update) in batch.into_updates() {
            for helper in relay.helpers() {
                relays.workers[helper].push(Work::Update(relay.clone(), update.clone()));
            }
            let max = SESSIONS_PER_ROUND.saturating_sub(*served);
            let max = if max > 0 && is_late() { 0 } else { max };
            *served += rounds.begin(relay, update, *worker, max);
        }
        *served += rounds.go(*worker, SESSIONS_PER_ROUND, is_late);
        if !rounds.is_empty() {
            me.kick();
        }
        *worked = (clock.now() + ROUND_TIME).saturating_sub(deadline);
        if *served >= SESSIONS_PER_ROUND || *worked >= ROUND_TIME {
            // Yielding lets a busy node read from publishers, which makes the next run larger.
            (*served, *worked) = (0, Duration::ZERO);
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

impl Relays {
    fn take(
        self: &Arc<Self>,
        work: Work,
        now: Duration,
        batch: &mut Batch,
        rounds: &mut Rounds,
        effects: &mut Vec<Effect>,
    ) {
        match work {
            Work::Attached(link, relay, attached) => {
                let on = Attachment {
                    link,
                    id: attached.id,
                };
                self.note_heard(&relay, now);
                relay.change(&self.room, |topic| {
                    topic.attached(&on, attached, &*relay, now, effects);
                });
                self.perform(&relay, effects, batch);
            }
            Work::Run(credit, relay, id, run) => {
                let link = credit.link.clone();
                let on = Attachment { link, id };
                relay.change(&self.room, |topic| {
                    topic.run(&on, run, &*relay, now, effects);
                });
                self.perform(&relay, effects, batch);
                batch.hold(&relay, credit);
            }
            Work::Ended(link, relay, id, why) => {
                if !matches!(why, Ended::NotLeader(_)) {
                    self.note_heard(&relay, now);
                }
                let (node, known) = (link.node(), self.known_leader(&relay, &why));
                let on = Attachment { link, id };
                relay.change(&self.room, |topic| {
                    topic.ended(&on, node, &why, known, effects);
                });
                self.perform(&relay, effects, batch);
            }
            Work::Lost(link, relay, id) => {
                let on = Attachment { link, id };
                relay.change(&self.room, |topic| topic.lost(&on, effects));
                self.perform(&relay, effects, batch);
            }
            Work::Page(relay, pages, result) => {
                if let Err(refusal) = &result {
                    tracing::debug!(topic = %relay.topic(), code = %refusal.code, "a gap could not be filled \
                                                                                   from history");
                } else {
                    self.note_heard(&relay, now);
                }
                relay.change(&self.room, |topic| {
                    topic.page(pages, result, &*relay, now, effects);
                });
                self.perform(&relay, effects, batch);
            }
            Work::Update(relay, update) => rounds.add(relay, update),
        }
    }

    fn note_heard(&self, relay: &Relay, now: Duration) {
        if let Some(shard) = self.state.directory.shard_of(relay.topic()) {
            self.attacher.note_heard(shard, now);
        }
    }

    /// Returns the presumed leader of a topic's shard, after recording any redirect in `why`.
    fn known_leader(&self, relay: &Relay, why: &Ended) -> Redirect {
        let directory = &self.state.directory;
        let Some(shard) = directory.shard_of(relay.topic()) else {
            return Redirect::default();
        };
        if let Ended::NotLeader(redirect) = why {
            directory.learn(shard, *redirect);
        } else if matches!(why, Ended::Overloaded) {
            directory.recheck(shard);
        }
        directory.known_leader(shard)
    }

    /// Performs the effects that `core::relay` has returned for a topic.
    fn perform(self: &Arc<Self>, relay: &Arc<Relay>, effects: &mut Vec<Effect>, batch: &mut Batch) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Served(on, term) => {
                    if let Some(shard) = self.state.directory.shard_of(relay.topic()) {
                        self.attacher.succeeded(shard);
                        on.link.leads(shard, term);
                    }
                }
                Effect::SendRules => batch.of(relay).rules_changed = true,
                Effect::Offer(block) => batch.of(relay).blocks.push(block),
                Effect::WakeSessions => batch.of(relay).moved = true,
                Effect::SendNotFound => relay.lose_members(),
                Effect::Detach(on) => on.link.detach(on.id),
                Effect::Pause => {
                    if let Some(shard) = self.state.directory.shard_of(relay.topic()) {
                        self.attacher.failed(shard);
                    }
                }
                Effect::Attach => self.queue_attach(relay),
                Effect::Read { after, pages } => self.read(relay, after, pages),
            }
        }
    }

    /// Makes the sessions that a restarted worker serves for other workers' topics check their
    /// tails, because updates for them may have been lost.
    fn refresh_helpers(&self, worker: usize) {
        let looks = Update {
            moved: true,
            ..Update::default()
        };
        for other in &self.workers {
            let rows = other.rows.lock();
            for relay in rows
                .values()
                .filter(|row| row.helpers().any(|at| at == worker))
            {
                self.workers[worker].push(Work::Update(relay.clone(), looks.clone()));
            }
        }
    }

    /// Requests a page of a topic from its leader.
    fn read(self: &Arc<Self>, relay: &Arc<Relay>, after: Position, pages: u32) {
        let (relays, relay) = (self.clone(), relay.clone());
        let read = PageRead {
            topic: relay.topic().clone(),
            after,
            size: PageRead::RUN,
            leader: true,
            deletion: relay.last_deletion(),
        };
        let reading = relays.reading.clone();
        let page = async move { reading.page(&read).await };
        let tasks = self.state.deps.tracker.without_panic_handler();
        tasks.spawn_with_callback(page, move |result| {
            let failed = |_| Err(Refusal::new(Code::Internal, Code::Internal.title()));
            let result = result.unwrap_or_else(failed);
            relays.push(&relay, Work::Page(relay.clone(), pages, result));
        });
    }
}

struct RelaySupervisor;

struct Workers {
    relays: Arc<Relays>,
    actors: Vec<ActorCell>,
    failures: Failures,
}

/// Starts the relay actors under a supervisor that restarts them if they fail.
pub(crate) async fn supervise(relays: Arc<Relays>) -> Result<ActorRef<()>, SpawnErr> {
    let deps = relays.state.deps.clone();
    let (supervisor, running) = Actor::spawn(None, RelaySupervisor, relays).await?;
    let stop = deps.stop.clone();
    deps.tracker
        .monitor_actor(running, move || stop.is_cancelled());
    Ok(supervisor)
}

impl RelaySupervisor {
    async fn start(
        myself: &ActorRef<()>,
        relays: &Arc<Relays>,
        worker: usize,
        restarted: bool,
    ) -> Result<ActorCell, SpawnErr> {
        let args = Args {
            relays: relays.clone(),
            worker,
            restarted,
        };
        let spawned = Actor::spawn_linked(None, RelayActor, args, myself.get_cell()).await;
        spawned.map(|(actor, _)| actor.get_cell())
    }
}

impl Actor for RelaySupervisor {
    type Msg = ();
    type State = Workers;
    type Arguments = Arc<Relays>;

    async fn pre_start(
        &self,
        myself: ActorRef<()>,
        relays: Arc<Relays>,
    ) -> Result<Workers, ActorProcessingErr> {
        let mut actors = Vec::new();
        for worker in 0..relays.workers.len() {
            actors.push(Self::start(&myself, &relays, worker, false).await?);
        }
        Ok(Workers {
            relays,
            actors,
            failures: Failures::default(),
        })
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<()>,
        event: SupervisionEvent,
        state: &mut Workers,
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorFailed(failed, why) = event
            && let Some(worker) = state
                .actors
                .iter()
                .position(|actor| actor.get_id() == failed.get_id())
        {
            tracing::error!(worker, error = %why, "a relay actor failed: its topics are attached again");
            let deps = &state.relays.state.deps;
            if !state.failures.record_and_should_restart(deps.clock.now()) {
                let why = format!("relay actors keep failing: {why}");
                deps.tracker.give_up(why);
            }
            state.actors[worker] = Self::start(&myself, &state.relays, worker, true).await?;
        }
        Ok(())
    }
}
