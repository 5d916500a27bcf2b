//! The command `publish`. Messages are admitted one after another, which keeps their order.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::message::Draft;
use fanfare_core::receipt::{Receipt, Refusal};
use futures_util::FutureExt as _;

use super::{Event, Msg, SessionRef, State};
use crate::admission::{arrival, continuation};
use crate::publish::{PublishStream, Published, Reservation};

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A `publish` command whose message has not been passed to the publisher yet.
pub(super) struct WaitingDraft {
    id: u64,
    draft: Draft,
    in_order: bool,
    since: Duration,
}

impl State {
    pub(super) fn publish(&mut self, myself: &SessionRef, id: u64, draft: Draft, in_order: bool) {
        let since = arrival(self.common.state.deps.clock.now());
        self.drafts.push_back(WaitingDraft {
            id,
            draft,
            in_order,
            since,
        });
        if self.drafts.len() == 1 {
            self.submit_waiting(myself);
        }
    }

    /// Makes the messages of `stream` count towards the session's current user, in the statistics
    /// and in the admission queue.
    pub(super) fn attribute(&self, stream: PublishStream) -> Arc<PublishStream> {
        Arc::new(stream.attributed_to(self.stats.who(), self.stats.flow()))
    }

    /// Passes the waiting messages to the publisher in order, and stops at the first one that must
    /// wait for the admission queue. A spawned task does that waiting, and then sends
    /// [`Msg::Reserved`] to the actor.
    fn submit_waiting(&mut self, myself: &SessionRef) {
        while let Some(next) = self.drafts.front() {
            let state = &self.common.state;
            let open = || self.attribute(state.publisher.stream());
            let stream = self.stream.clone().unwrap_or_else(open);
            self.stream.get_or_insert_with(|| Arc::clone(&stream));
            stream.set_backlog(self.drafts.len() - 1, Some(next.since));
            let (draft, in_order) = (next.draft.clone(), next.in_order);
            let mut reserving = async move { stream.reserve_next(&draft, in_order).await }.boxed();
            if let Some(room) = (&mut reserving).now_or_never() {
                self.submit_first(myself, room);
                continue;
            }
            let (myself, tasks) = (myself.clone(), state.deps.tracker.without_panic_handler());
            let done = continuation(move |room: Result<_, _>| {
                let failed = |_| Err(Refusal::for_publish(Code::Internal, Code::Internal.title()));
                myself.send(Msg::Reserved(room.unwrap_or_else(failed)));
            });
            tasks.spawn_with_callback(reserving, done);
            return;
        }
        self.closing = None;
    }

    pub(super) fn on_reserved(&mut self, myself: &SessionRef, room: Result<Reservation, Refusal>) {
        self.submit_first(myself, room);
        self.submit_waiting(myself);
    }

    fn submit_first(&mut self, myself: &SessionRef, room: Result<Reservation, Refusal>) {
        let Some(WaitingDraft {
            id,
            draft,
            in_order,
            ..
        }) = self.drafts.pop_front()
        else {
            return;
        };
        match (room, &self.stream) {
            (Ok(room), Some(stream)) => {
                let rights = self.control.rights();
                let published = stream.submit(rights, room, draft, PUBLISH_TIMEOUT, in_order);
                self.await_result(myself, id, published);
            }
            (Err(refusal), _) => self.published(id, Err(refusal)),
            (Ok(_), None) => {}
        }
    }

    fn await_result(&mut self, myself: &SessionRef, id: u64, mut published: Published) {
        // Report an immediate refusal without spawning a task, because a client far above its rate
        // causes very many of them.
        if let Some(refusal) = published.take_refusal() {
            return self.published(id, Err(refusal));
        }
        let myself = myself.clone();
        let tasks = self.common.state.deps.tracker.without_panic_handler();
        let done = continuation(move |result: Result<_, _>| {
            let unknown = |_| Err(Refusal::for_publish(Code::OutcomeUnknown, "it failed"));
            let result = result.unwrap_or_else(unknown);
            myself.send(Msg::Published { id, result });
        });
        tasks.spawn_with_callback(published, done);
    }

    pub(super) fn published(&mut self, id: u64, result: Result<Receipt, Refusal>) {
        match result {
            Ok(receipt) => self.respond(Some(id), Event::Published { id, receipt }),
            Err(refusal) => {
                self.stats
                    .depend_on_failed(&self.common.state.directory, &refusal);
                self.refuse(Some(id), refusal);
            }
        }
    }
}
