//! Carries out the decisions of the outbound actor. Whatever may wait runs in a task of its own.

use std::sync::Arc;

use fanfare_core::gap::Page;
use fanfare_core::hook::{HookChange, HookId};
use fanfare_core::leader::outbound::{Effect, Input, LeadId, PageQuery, Ticket};
use fanfare_core::level::ACCESS_RECORDS;
use fanfare_core::outbound::{REQUEST_TIMEOUT, SendResult};
use fanfare_core::shard::{Advance, Command, Shard, Unreadable};
use fanfare_core::view;
use fanfare_host::within;
use futures_util::future::BoxFuture;

use super::{Leads, OutboundActor};
use crate::leadership::Leadership;
use crate::replica::Replica;

/// The maximum number of steps in an entry, which stays below 256 KiB with the longest topics.
const MAX_STEPS: usize = 768;

impl OutboundActor {
    pub(super) fn perform(self: &Arc<Self>, leads: &Leads, effect: Effect) {
        let (sender, metrics) = (&self.deps.sender, &self.deps.metrics);
        match effect {
            Effect::Read(ticket, query) => self.read(&leads.0[&query.shard].replica, ticket, query),
            Effect::Post(ticket, request) => {
                self.send(ticket, Some(request.id), sender.post(request))
            }
            Effect::Push(ticket, request) => self.send(ticket, None, sender.push(request)),
            Effect::Commit(id, steps) => self.commit(Arc::clone(&leads.0[&id.shard]), id, steps),
            Effect::Pause(id, revision) => self.pause(id, revision),
            Effect::Remove(device) => {
                let removal = sender.remove(device);
                self.spawn(async move {
                    removal.await;
                    Input::Removed(device.id)
                });
            }
            Effect::Report(event) => {
                metrics.count_push(event.provider, event.result);
                sender.trace(&event);
            }
            Effect::Drained(shard) => {
                if let Some(done) = self.drains.lock().remove(&shard) {
                    // The handover may have stopped waiting.
                    done.send(()).ok();
                }
            }
        }
    }

    #[track_caller]
    fn spawn(self: &Arc<Self>, work: impl Future<Output = Input> + Send + 'static) {
        let actor = Arc::clone(self);
        self.deps.tasks().spawn(async move {
            if let Some(input) = actor.stop.run_until_cancelled(work).await {
                actor.tell(input);
            }
        });
    }

    fn read(self: &Arc<Self>, replica: &Arc<Replica>, ticket: Ticket, query: PageQuery) {
        let PageQuery {
            topic,
            after,
            limit,
            bytes,
            ..
        } = query;
        let in_memory = replica.read().page(&topic, after, limit, bytes);
        if let Ok(page) = in_memory {
            return self.tell(Input::Page(ticket, Ok(page)));
        }
        let (actor, replica) = (Arc::clone(self), Arc::clone(replica));
        self.spawn(async move {
            let _permit = actor.cold_reads.acquire().await;
            let in_memory = |shard: &Shard| shard.page(&topic, after, limit, bytes);
            let read = replica.query(&topic, in_memory, move |reading, files| {
                reading.page(files, after, limit, bytes)
            });
            let page = match read.await {
                Ok(Ok(page)) => Ok(page),
                // The topic was deleted meanwhile, or a repair has lost it.
                Ok(Err(Unreadable::Ephemeral | Unreadable::TopicNotFound)) => Ok(Page {
                    gap: None,
                    messages: Vec::new(),
                    head: after,
                    start: after.next(),
                    last_deletion: 0,
                    trimmed_wall_ms: None,
                }),
                Ok(Err(why)) => Err(why.to_string()),
                Err(fault) => Err(fault.to_string()),
            };
            Input::Page(
                ticket,
                page.map_err(|why| format!("the history of {topic} cannot be read: {why}")),
            )
        });
    }

    fn send(
        self: &Arc<Self>,
        ticket: Ticket,
        hook: Option<HookId>,
        request: BoxFuture<'static, SendResult>,
    ) {
        let deps = Arc::clone(&self.deps);
        self.spawn(async move {
            let result = within(&*deps.groups.clock, REQUEST_TIMEOUT, request).await;
            let result = result.unwrap_or_else(|| {
                let seconds = REQUEST_TIMEOUT.as_secs();
                let error = format!("timeout: no response within {seconds} s");
                // A hook may need too long for this many items.
                match hook {
                    Some(_) => SendResult::Rejected(error),
                    None => SendResult::Retry { error, after: None },
                }
            });
            if let Some(hook) = hook {
                deps.metrics
                    .count_hook_request(hook, result == SendResult::Accepted);
            }
            Input::Response(ticket, result, deps.rng.next_u64())
        });
    }

    fn commit(self: &Arc<Self>, lead: Arc<Leadership>, id: LeadId, steps: Vec<Advance>) {
        self.spawn(async move {
            for steps in steps.chunks(MAX_STEPS) {
                if !lead.commit(Command::Advance(steps.to_vec())).await {
                    break;
                }
            }
            // After a failure the leadership is over, and nothing more can be committed in it.
            Input::Committed(id)
        });
    }

    fn pause(&self, id: HookId, revision: u64) {
        let view = self.deps.view();
        if let Some(hook) = (view.hooks.rows.get(&id)).filter(|hook| hook.revision == revision) {
            tracing::warn!(
                hook = hook.name,
                "pausing a hook that responded with 410: `fanfare hook resume` continues it"
            );
        }
        let change = HookChange {
            paused: Some(true),
            if_revision: (view.level >= ACCESS_RECORDS).then_some(revision),
            ..HookChange::default()
        };
        (self.deps.propose)(view::Command::ChangeHook { id, change });
    }
}
