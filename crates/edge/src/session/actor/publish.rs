//! The command `publish`. Messages reserve memory one after another, which keeps their order.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::{Receipt, Refusal};

use super::{Event, Msg, SessionRef, State};
use crate::publish::{BytePermit, Published};

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

impl State {
    pub(super) fn reserve_next(&mut self, myself: &SessionRef) {
        let Some((_, draft, in_order)) = self.drafts.front().cloned() else {
            self.closing = None;
            return;
        };
        let publisher = &self.common.state.publisher;
        let stream = self
            .stream
            .get_or_insert_with(|| Arc::new(publisher.stream().attributed_to(self.stats.who())))
            .clone();
        let myself = myself.clone();
        let tasks = self.common.state.deps.tracker.without_panic_handler();
        tasks.spawn_with_callback(
            async move { stream.reserve_next(&draft, in_order).await },
            move |room| {
                let failed = |_| Err(Refusal::for_publish(Code::Internal, Code::Internal.title()));
                myself.send(Msg::Reserved(room.unwrap_or_else(failed)));
            },
        );
    }

    pub(super) fn on_reserved(&mut self, myself: &SessionRef, room: Result<BytePermit, Refusal>) {
        let Some((id, draft, in_order)) = self.drafts.pop_front() else {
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
        self.reserve_next(myself);
    }

    fn await_result(&mut self, myself: &SessionRef, id: u64, mut published: Published) {
        // A client far above its rate must not cost a task for each refusal.
        if let Some(refusal) = published.take_refusal() {
            return self.published(id, Err(refusal));
        }
        let myself = myself.clone();
        let tasks = self.common.state.deps.tracker.without_panic_handler();
        tasks.spawn_with_callback(published, move |result| {
            let unknown = |_| Err(Refusal::for_publish(Code::OutcomeUnknown, "it failed"));
            let result = result.unwrap_or_else(unknown);
            myself.send(Msg::Published { id, result });
        });
    }

    pub(super) fn published(&mut self, id: u64, result: Result<Receipt, Refusal>) {
        match result {
            Ok(receipt) => self.respond(Some(id), Event::Published { id, receipt }),
            Err(refusal) => self.refuse(Some(id), refusal),
        }
    }
}
