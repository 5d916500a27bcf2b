//! The RelayActor: tells `core::relay` what came for its topics, does what that says, and gives what is new to the
//! sessions at head, in rounds. It does not wait for any of them. And the supervisor that starts it again if it fails.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::failures::Failures;
use fanfare_core::link::{Ended, Redirect};
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};

use super::on::On;
use super::rounds::{Batch, News, ROUND, Rounds};
use super::row::{Effect, Relay};
use super::{Relays, Work};

/// What a RelayActor hears.
#[derive(Debug)]
pub(crate) enum Msg {
    /// The inbox has news.
    Kick,
}

struct RelayActor;

struct Args {
    relays: Arc<Relays>,
    worker: usize,
    /// The one before it failed: nothing is known of what it had in hand.
    again: bool,
}

struct State {
    relays: Arc<Relays>,
    worker: usize,
    rounds: Rounds,
    /// Sessions told since others had the processor.
    told: usize,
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
            again,
        }: Args,
    ) -> Result<State, ActorProcessingErr> {
        let mine = &relays.workers[worker];
        *mine.actor.lock() = Some(myself);
        if again {
            let (mut effects, mut batch) = (Vec::new(), Batch::default());
            for relay in mine.rows.lock().values() {
                relay.change(&relays.room, |topic| topic.restart(&mut effects));
                relays.perform(relay, &mut effects, &mut batch);
            }
            relays.help_again(worker);
        }
        mine.kicked.store(false, Ordering::Release);
        mine.kick();
        Ok(State {
            relays,
            worker,
            rounds: Rounds::default(),
            told: 0,
        })
    }

    async fn handle(
        &self,
        _myself: ActorRef<Msg>,
        Msg::Kick: Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.relays.state.deps.tracker.trial();
        let State {
            relays,
            worker,
            rounds,
            told,
        } = state;
        let me = &relays.workers[*worker];
        // Cleared before looking: what comes after this kicks again.
        me.kicked.store(false, Ordering::Release);
        let work = std::mem::take(&mut *me.inbox.lock());
        let (mut batch, mut effects) = (Batch::default(), Vec::new());
        let now = relays.state.deps.clock.now();
        for piece in work {
            relays.take(piece, now, &mut batch, rounds, &mut effects);
        }
        for (relay, news) in batch.into_news() {
            for helper in relay.helpers() {
                relays.workers[helper].push(Work::News(relay.clone(), news.clone()));
            }
            let most = ROUND.saturating_sub(*told);
            *told += rounds.begin(relay, news, *worker, most);
        }
        *told += rounds.go(*worker, ROUND);
        if !rounds.is_empty() {
            me.kick();
        }
        if *told >= ROUND {
            // On a busy processor publishers are read meanwhile, so that the next run is larger.
            *told = 0;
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
                let on = On {
                    link,
                    id: attached.id,
                };
                relay.change(&self.room, |topic| {
                    topic.attached(&on, attached, &*relay, now, effects);
                });
                self.perform(&relay, effects, batch);
            }
            Work::Run(credit, relay, id, run) => {
                let link = credit.link.clone();
                let on = On { link, id };
                relay.change(&self.room, |topic| {
                    topic.run(&on, run, &*relay, now, effects);
                });
                self.perform(&relay, effects, batch);
                batch.hold(&relay, credit);
            }
            Work::Ended(link, relay, id, why) => {
                let (node, belief) = (link.node(), self.belief(&relay, &why));
                let on = On { link, id };
                relay.change(&self.room, |topic| {
                    topic.ended(&on, node, &why, belief, effects);
                });
                self.perform(&relay, effects, batch);
            }
            Work::Lost(link, relay, id) => {
                let on = On { link, id };
                relay.change(&self.room, |topic| topic.lost(&on, effects));
                self.perform(&relay, effects, batch);
            }
            Work::Page(relay, pages, result) => {
                if let Err(refusal) = &result {
                    tracing::debug!(topic = %relay.topic(), code = %refusal.code, "a gap could not be filled \
                                                                                   from history");
                }
                relay.change(&self.room, |topic| {
                    topic.page(pages, result, &*relay, now, effects);
                });
                self.perform(&relay, effects, batch);
            }
            Work::News(relay, news) => rounds.add(relay, news),
        }
    }

    /// Who leads a topic's shard, with what the end of an attachment says of it.
    fn belief(&self, relay: &Relay, why: &Ended) -> Redirect {
        let directory = &self.state.directory;
        let Some(shard) = directory.shard_of(relay.topic()) else {
            return Redirect::default();
        };
        if let Ended::NotLeader(redirect) = why {
            directory.learn(shard, *redirect);
        }
        directory.belief(shard)
    }

    /// Does what `core` has decided about a topic.
    fn perform(self: &Arc<Self>, relay: &Arc<Relay>, effects: &mut Vec<Effect>, batch: &mut Batch) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Served(on, term) => {
                    if let Some(shard) = self.state.directory.shard_of(relay.topic()) {
                        self.attacher.succeeded(shard);
                        on.link.leads(shard, term);
                    }
                }
                Effect::SendRules => batch.of(relay).ruled = true,
                Effect::Offer(block) => batch.of(relay).blocks.push(block),
                Effect::WakeSessions => batch.of(relay).moved = true,
                Effect::SendNotFound => relay.lose_members(),
                Effect::Detach(on) => on.link.detach(on.id),
                Effect::Pause => {
                    if let Some(shard) = self.state.directory.shard_of(relay.topic()) {
                        self.attacher.failed(shard);
                    }
                }
                Effect::Attach => self.want(relay),
                Effect::Read { after, pages } => self.read(relay, after, pages),
            }
        }
    }

    /// A worker has lost what it had in hand of other workers' topics: their sessions look for
    /// themselves.
    fn help_again(&self, worker: usize) {
        let looks = News {
            moved: true,
            ..News::default()
        };
        for other in &self.workers {
            let rows = other.rows.lock();
            for relay in rows
                .values()
                .filter(|row| row.helpers().any(|at| at == worker))
            {
                self.workers[worker].push(Work::News(relay.clone(), looks.clone()));
            }
        }
    }

    /// Asks the leader for a page of a topic.
    fn read(self: &Arc<Self>, relay: &Arc<Relay>, after: Position, pages: u32) {
        let (relays, relay) = (self.clone(), relay.clone());
        let (reading, topic) = (relays.reading.clone(), relay.topic().clone());
        let page = async move { reading.page(&topic, after, true).await };
        let tasks = self.state.deps.tracker.apart();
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

/// Starts the RelayActors under a supervisor that starts one again if it fails.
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
        again: bool,
    ) -> Result<ActorCell, SpawnErr> {
        let args = Args {
            relays: relays.clone(),
            worker,
            again,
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
            if !state.failures.allows_restart(deps.clock.now()) {
                let why = format!("relay actors keep failing: {why}");
                deps.tracker.give_up(why);
            }
            state.actors[worker] = Self::start(&myself, &state.relays, worker, true).await?;
        }
        Ok(())
    }
}
