//! The actor of one active topic, which lets topics be served concurrently. `core::leader::Feed`
//! makes the decisions.

use std::sync::Arc;

use fanfare_core::attach::LinkId;
use fanfare_core::ephemeral::Ephemeral;
use fanfare_core::leader::{Ticket as _, TopicRejection, Unused, refusals};
use fanfare_core::link::{AttachId, Ended, ReadError, ResumeRequest};
use fanfare_core::name::TopicName;
use fanfare_core::rule::Class;
use fanfare_host::Tasks;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};

use crate::deliver::{AttachRequest, DeliveryLink};
use crate::leadership::Leadership;
use crate::messages::{self, Idle, ShardRef};
use crate::pending::Pending;
use crate::publish::Work;
use crate::served::ServedTopic;

pub(crate) type TopicRef = ActorRef<Msg>;

pub(crate) enum Msg {
    /// A request for the topic.
    Ask(Pending),
    /// Ends an attachment.
    Detach(LinkId, AttachId),
    /// Messages for many listeners were appended, or the topic was created or deleted.
    Changes,
    /// The rules changed.
    Rules,
    /// Drops this many bytes of the ephemeral stream, to meet the node's history budget.
    GiveBack(u64),
    /// Ends all attachments. The actor keeps running and accepts new ones.
    EndAttachments(Ended),
    /// Ends all attachments and stops the actor.
    End(Ended),
    /// The idle timer has expired.
    Idle,
}

pub(crate) struct State {
    topic: TopicName,
    lead: Arc<Leadership>,
    shard: ShardRef,
    /// Lock order: take this lock before the shard's state, never after it.
    served: Arc<Mutex<ServedTopic>>,
    tasks: Tasks,
    /// The number of messages received from the shard's actor. An idle actor is stopped only if
    /// none is in flight.
    received: u64,
    /// The activity count at the time that the idle timer was set, if it is set.
    timer: Option<ActivityCount>,
}

/// Counts the messages from the shard's actor and the drafts appended on the fast path.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ActivityCount {
    received: u64,
    placed: u64,
}

/// The actor that serves one topic.
pub(crate) struct TopicActor;

impl Actor for TopicActor {
    type Msg = Msg;
    type State = State;
    type Arguments = State;

    async fn pre_start(&self, me: TopicRef, state: State) -> Result<State, ActorProcessingErr> {
        state.lead.deps.metrics.topics.inc();
        // A stopped actor has no listeners to update.
        let wake = move || drop(me.cast(Msg::Changes));
        let reader = Arc::clone(&state.served.lock().fanout.reader);
        reader.set_waker(Box::new(wake));
        Ok(state)
    }

    async fn handle(
        &self,
        me: TopicRef,
        msg: Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.tasks.fail_point();
        let counted = !matches!(msg, Msg::Changes | Msg::Idle);
        state.received += u64::from(counted);
        if state.served.lock().is_broken() {
            return Err("a message was being placed when its publisher's task failed".into());
        }
        state.take(msg, &me);
        Ok(())
    }

    async fn post_stop(&self, _: TopicRef, state: &mut State) -> Result<(), ActorProcessingErr> {
        state.lead.deps.metrics.topics.dec();
        Ok(())
    }
}

impl State {
    pub(crate) fn new(
        topic: TopicName,
        lead: Arc<Leadership>,
        served: Arc<Mutex<ServedTopic>>,
        shard: ShardRef,
        tasks: Tasks,
    ) -> Self {
        Self {
            topic,
            lead,
            shard,
            served,
            tasks,
            received: 0,
            timer: None,
        }
    }

    fn take(&mut self, msg: Msg, me: &TopicRef) {
        match msg {
            Msg::Ask(Pending::Attach(link, request)) => self.attach(&link, request),
            Msg::Ask(Pending::Publish(work)) => self.publish(*work),
            // A failed send only means that the reader is gone.
            Msg::Ask(Pending::Resume(ResumeRequest { since, .. }, reply)) => {
                let term = self.lead.term;
                drop(reply.send(self.read(|stream| stream.resume_from(since, term))));
            }
            Msg::Ask(Pending::Page(request, reply)) => {
                let (after, limit, bytes) = (request.after, request.limit, request.bytes);
                drop(reply.send(self.read(|stream| stream.page(after, limit, bytes))));
            }
            Msg::Detach(link, id) => self.served.lock().fanout.detach(link, id),
            Msg::Changes => self.served.lock().fanout.send_new_messages(),
            Msg::Rules => {
                let mut served = self.served.lock();
                let rules = self.lead.replica.read().rules_of(&self.topic);
                served.fanout.on_rules(rules);
            }
            Msg::GiveBack(bytes) => self.evict_history(bytes),
            Msg::EndAttachments(why) => self.served.lock().fanout.end_all(&why),
            Msg::End(why) => {
                self.served.lock().fanout.end_all(&why);
                return me.stop(None);
            }
            Msg::Idle => self.on_timer(me),
        }
        self.served.lock().settle_account();
        self.set_timer(me);
    }

    fn attach(&mut self, link: &Arc<DeliveryLink>, request: AttachRequest) {
        let mut served = self.served.lock();
        served.fanout.send_new_messages();
        if !self.lead.serves() {
            let ended = Ended::NotLeader(self.lead.redirect());
            return link.put(|queue| queue.end(request.attach.id, ended));
        }
        let shard = self.lead.replica.read();
        served.fanout.attach(link, request, &shard);
    }

    fn publish(&mut self, work: Work) {
        let mut served = self.served.lock();
        // Since admission, the process may have been paused or the draft's run may have been
        // closed.
        let is_ephemeral = served.fanout.feed.class() == Class::Ephemeral;
        if !is_ephemeral || !self.lead.holds() || work.ticket.must_reroute() {
            return self.return_draft(work);
        }
        if !self.lead.has_quorum_contact() {
            return work
                .ticket
                .refuse(refusals::no_quorum(self.lead.is_halted()));
        }
        if let Err(refusal) = work.ticket.check_order() {
            return work.ticket.refuse(refusal);
        }
        match served.publish(&work.aged(self.lead.clock.now())) {
            Some(verdict) => work.ticket.end(verdict),
            None => self.return_draft(work),
        }
    }

    fn return_draft(&self, work: Work) {
        // If the shard's actor has stopped, it has answered all its drafts, and dropping this one
        // redirects it.
        self.shard
            .cast(messages::Msg::Returned(Box::new(work)))
            .ok();
    }

    /// Reads the ephemeral stream.
    fn read<T>(&mut self, read: impl FnOnce(&Ephemeral) -> T) -> Result<T, ReadError> {
        if !self.lead.serves() {
            return Err(ReadError::Reroute(self.lead.redirect()));
        }
        let mut served = self.served.lock();
        let stream = served.fanout.feed.stream(self.lead.running_ms());
        let refused = || TopicRejection::Durable.to_reader(self.topic.clone());
        stream
            .map(read)
            .ok_or_else(|| ReadError::Refused(refused()))
    }

    fn evict_history(&mut self, bytes: u64) {
        let dropped = self.served.lock().fanout.evict_history(bytes);
        self.lead.deps.metrics.budget_trims.inc();
        self.lead.deps.metrics.budget_trimmed.add(dropped);
    }

    fn on_timer(&mut self, me: &TopicRef) {
        let mut served = self.served.lock();
        let activity = ActivityCount {
            received: self.received,
            placed: served.placed(),
        };
        let quiet = self.timer.take() == Some(activity);
        let unused = served.fanout.feed.unused(self.lead.running_ms());
        if let Some(Unused { resume_at }) = unused.filter(|_| quiet) {
            let idle = Idle {
                topic: self.topic.clone(),
                actor: me.get_id(),
                received: activity.received,
                placed: activity.placed,
                resume_at,
            };
            // If the shard's actor has stopped, this one is stopped too.
            self.shard.cast(messages::Msg::TopicIdle(idle)).ok();
        }
    }

    fn set_timer(&mut self, me: &TopicRef) {
        let served = self.served.lock();
        if self.timer.is_some() || !served.fanout.is_empty() {
            return;
        }
        self.timer = Some(ActivityCount {
            received: self.received,
            placed: served.placed(),
        });
        drop(served);
        let (me, lead) = (me.clone(), Arc::clone(&self.lead));
        self.tasks.spawn(async move {
            tokio::select! { biased;
                () = lead.over.cancelled() => {}
                () = lead.clock.sleep(lead.deps.options.linger) => drop(me.cast(Msg::Idle)),
            }
        });
    }
}
