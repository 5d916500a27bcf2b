//! The commands that subscribe to and unsubscribe from patterns.

use std::sync::atomic::Ordering;

use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::grant::Act;
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern::about;
use fanfare_core::receipt::Refusal;

use super::{Event, Msg, SessionRef, State};
use crate::admission::continuation;
use crate::pattern::{AttachedPattern, starter};

impl State {
    /// Authorizes a pattern and records that it is being attached. Returns the serial number that
    /// identifies this attempt to attach it.
    pub(super) fn authorize_pattern(&mut self, pattern: &TopicPattern) -> Result<u64, Refusal> {
        let (access, client) = (&self.common.state.access, self.stats.client());
        access.check_pattern(self.control.rights(), client, Act::Subscribe, pattern)?;
        self.serial += 1;
        self.control.on_subscribe_pattern(pattern, self.serial)?;
        Ok(self.serial)
    }

    /// Attaches a pattern in a task, which sends the result to the actor.
    pub(super) fn attach_pattern(
        &self,
        myself: &SessionRef,
        serial: u64,
        id: Option<u64>,
        pattern: TopicPattern,
        cursor: Option<&Cursor>,
    ) {
        let of_session = self.cursor.as_ref().and_then(|all| all.pattern(&pattern));
        let place = match cursor.map(|own| own.pattern(&pattern)) {
            // The command asks to start at `from`, and has no position to resume from. Prefer the
            // pattern's position in the session's cursor, as `subscribe` does for a topic.
            Some(Some(own)) if own.requests_replay() => of_session.or(Some(own)),
            own => own.unwrap_or(of_session),
        };
        let place = place.cloned();
        if let Some(place) = &place {
            self.output.present_pattern(&pattern, place.clone());
        }
        let (common, myself, wanted) = (self.common.clone(), myself.clone(), pattern.clone());
        let starter = starter(self.control.rights(), self.stats.client());
        let attached = async move {
            common
                .patterns
                .attach(starter.as_ref(), &wanted, place, false)
                .await
        };
        let tasks = self.common.state.deps.tracker.without_panic_handler();
        let done = continuation(move |result: Result<Result<_, _>, _>| {
            let internal = |_| Err(Refusal::new(Code::Internal, Code::Internal.title()));
            let result = result.unwrap_or_else(internal).map(Box::new);
            myself.send(Msg::PatternAttached {
                serial,
                id,
                pattern,
                result,
            });
        });
        tasks.spawn_with_callback(self.common.state.deps.admission.task(attached), done);
    }

    pub(super) fn pattern_attached(
        &mut self,
        serial: u64,
        id: Option<u64>,
        pattern: &TopicPattern,
        result: Result<Box<AttachedPattern>, Refusal>,
    ) {
        if !self.control.wants_pattern(serial) {
            let forbidden = self.control.rights().check_pattern(Act::Subscribe, pattern);
            let why = "unsubscribed before the subscription was ready";
            let cancelled = about(pattern, Refusal::new(Code::InvalidArgument, why));
            return self.refuse(id, forbidden.err().unwrap_or(cancelled));
        }
        match result {
            Ok(attached) => {
                if let Some(cursor) = &mut self.cursor {
                    cursor.remove_pattern(pattern);
                }
                self.deliver_pattern(id, *attached);
                self.mark_responded(id);
            }
            Err(refusal) if id.is_none() => self.end(refusal),
            Err(refusal) => {
                // As with a refused topic, the client may retry on the same connection.
                if refusal.code == Code::NotReady {
                    self.stats.depend_on_patterns();
                }
                self.control.remove_pattern(pattern);
                self.output.end_pattern(pattern, refusal.is_retryable());
                self.refuse(id, refusal);
            }
        }
    }

    pub(super) fn deliver_pattern(&self, id: Option<u64>, attached: AttachedPattern) {
        let (grants, start) = (&self.control.rights().grants, &attached.start);
        if grants.will_deny_pattern(Act::Subscribe, &start.pattern) {
            self.stats.count_as_open();
        }
        self.stats
            .resumed
            .fetch_add(start.recovered.into(), Ordering::Relaxed);
        self.output.begin_pattern(id, attached);
    }

    pub(super) fn unsubscribe_pattern(&mut self, id: Option<u64>, pattern: TopicPattern) {
        // Do this even if the pattern is not subscribed. The cursor may still have its position
        // from a subscription that failed with a temporary error.
        self.output.end_pattern(&pattern, false);
        if self.control.remove_pattern(&pattern) {
            let why = None;
            return self.respond(id, Event::PatternUnsubscribed { id, pattern, why });
        }
        let why = "this session is not subscribed to this pattern";
        self.refuse(
            id,
            about(&pattern, Refusal::new(Code::InvalidArgument, why)),
        );
    }

    /// Ends the patterns that the new credentials do not allow.
    pub(super) fn check_patterns(&mut self) {
        for pattern in self.control.take_forbidden_patterns() {
            self.output.end_pattern(&pattern, false);
            let detail = "the new credentials do not allow this pattern";
            let (id, why) = (None, Some(Refusal::new(Code::Forbidden, detail)));
            self.output
                .send(Event::PatternUnsubscribed { id, pattern, why });
        }
    }
}
