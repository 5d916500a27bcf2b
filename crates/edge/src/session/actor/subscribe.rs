//! Handles the command `subscribe`, and the subscriptions that end without the client's request.

use std::sync::atomic::Ordering;

use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::grant::Act;
use fanfare_core::limit;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::receipt::Refusal;

use super::{Event, Msg, SessionRef, State};
use crate::admission::continuation;
use crate::session::attach::{
    ATTACH_COST, AttachRequest, Attached, TopicStart, attach, try_attach,
};

/// Returns the error for a subscription that ends because the new token of a `refresh` does not
/// allow its topic.
pub(super) fn no_longer_allowed() -> Refusal {
    Refusal::new(
        Code::Forbidden,
        "the new credentials do not allow this topic",
    )
}

impl State {
    pub(super) fn subscribe(
        &mut self,
        myself: &SessionRef,
        id: u64,
        start: &TopicStart,
        cursor: Option<&Cursor>,
    ) {
        let since = start.since(cursor.or(self.cursor.as_deref()));
        let request = AttachRequest::stream(start, since);
        match self.authorize(&request.topic) {
            Err(refusal) => self.refuse(Some(id), refusal),
            // Put the client's position into the cursor before the topic is attached. Other topics
            // may send a cursor in the meantime, and a client that reconnects with that cursor
            // would otherwise lose its position in this topic.
            Ok(serial) => {
                self.start_attach(myself, serial, id, request);
                if let Some(at) = since.position() {
                    self.output.present(&start.topic, at);
                }
            }
        }
    }

    /// Opens a session whose client has named topics or patterns when it connected: sends
    /// `welcome`, and starts to attach them. Fails if any of them is not allowed.
    pub(super) fn open_topics(
        &mut self,
        myself: &SessionRef,
        requests: Vec<AttachRequest>,
        patterns: Vec<TopicPattern>,
    ) -> Result<(), Refusal> {
        let serials = requests
            .iter()
            .map(|request| self.authorize(&request.topic));
        let serials = serials.collect::<Result<Vec<u64>, Refusal>>()?;
        for pattern in patterns {
            // The attach may start before the remaining patterns are authorized. If one of them is
            // refused, the session ends, and the actor ignores the result of the attach.
            let serial = self.authorize_pattern(&pattern)?;
            self.attach_pattern(myself, serial, None, pattern, None);
        }
        self.welcome(None);
        for (serial, request) in serials.into_iter().zip(requests) {
            // If the topic's start is known without waiting, attach it at once. That avoids
            // spawning one task for the attach and another for the actor, and the transport finds
            // the subscription ready when it first runs the pump.
            match try_attach(&self.common, &request) {
                Some(attached) => {
                    self.attached(serial, None, &request.topic, Ok(Box::new(attached)))
                }
                None => self.spawn_attach(myself, serial, None, request),
            }
        }
        Ok(())
    }

    /// Authorizes a topic and records that it is being attached. Returns the serial number that
    /// identifies this attempt to attach it.
    fn authorize(&mut self, topic: &TopicName) -> Result<u64, Refusal> {
        let rights = self.control.rights();
        let access = &self.common.state.access;
        access.check(rights, self.stats.client(), Act::Subscribe, topic)?;
        self.control.on_subscribe(topic)?;
        self.count_if_open(topic);
        self.serial += 1;
        self.attaching.insert(topic.clone(), self.serial);
        Ok(self.serial)
    }

    /// Attaches a topic for a `subscribe` command.
    ///
    /// The result goes through the mailbox even if it is known at once, so that the actor first
    /// handles the `subscribe` commands that are already queued. The cursor in this command's
    /// response then includes the positions of their topics too.
    fn start_attach(&self, myself: &SessionRef, serial: u64, id: u64, request: AttachRequest) {
        let Some(attached) = try_attach(&self.common, &request) else {
            return self.spawn_attach(myself, serial, Some(id), request);
        };
        self.common.state.deps.clock.spend(ATTACH_COST);
        myself.send(Msg::Attached {
            serial,
            id: Some(id),
            topic: request.topic,
            result: Ok(Box::new(attached)),
        });
    }

    /// Attaches a topic in a task, which sends the result to the actor.
    fn spawn_attach(
        &self,
        myself: &SessionRef,
        serial: u64,
        id: Option<u64>,
        request: AttachRequest,
    ) {
        let topic = request.topic.clone();
        let (common, myself) = (self.common.clone(), myself.clone());
        let attached = async move { attach(&common, request).await.map(Box::new) };
        let tasks = self.common.state.deps.tracker.without_panic_handler();
        let done = continuation(move |result: Result<Result<_, _>, _>| {
            let internal = |_| Err(Refusal::new(Code::Internal, Code::Internal.title()));
            let result = result.unwrap_or_else(internal);
            // The result is dropped if the session has ended meanwhile.
            myself.send(Msg::Attached {
                serial,
                id,
                topic,
                result,
            });
        });
        tasks.spawn_with_callback(self.common.state.deps.admission.task(attached), done);
    }

    pub(super) fn attached(
        &mut self,
        serial: u64,
        id: Option<u64>,
        topic: &TopicName,
        result: Result<Box<Attached>, Refusal>,
    ) {
        if self.attaching.get(topic) != Some(&serial) {
            let detail = "unsubscribed before the subscription was ready";
            let refusal = match self.disallowed.remove(&serial) {
                true => no_longer_allowed(),
                false => Refusal::new(Code::InvalidArgument, detail),
            };
            return self.refuse(id, refusal.topic(topic.clone()));
        }
        self.attaching.remove(topic);
        match result {
            Ok(attached) => {
                if let Some(cursor) = &mut self.cursor {
                    cursor.remove(topic.hash64());
                }
                self.deliver(id, *attached, self.cursors && self.attaching.is_empty());
                self.mark_responded(id);
            }
            Err(refusal) => {
                self.control.on_detached(topic);
                match id {
                    Some(_) => {
                        // A client with other working topics retries on the same connection, which
                        // cannot succeed while only other nodes can serve the topic's shard.
                        if refusal.code == Code::NotReady {
                            self.stats.depend_on(&self.common.state.directory, topic);
                        }
                        self.end_topic(topic, &refusal);
                        self.refuse(id, refusal);
                    }
                    None => self.end(refusal),
                }
            }
        }
    }

    /// Ends the subscription to a topic. After a temporary error, the topic's position stays in the
    /// cursor, because the connection may break before the client subscribes again.
    fn end_topic(&self, topic: &TopicName, why: &Refusal) {
        if why.is_retryable() {
            self.output.leave(topic);
        } else {
            self.output.end(topic);
        }
    }

    /// Sends `subscribed`, and starts delivering the topic.
    ///
    /// The event normally carries the cursor. With more than `limit::TOPICS` topics, the cursors in
    /// all these events could add up to megabytes, so the cursor is left out. Set `needs_cursor` to
    /// include it anyway.
    pub(super) fn deliver(&mut self, id: Option<u64>, attached: Attached, needs_cursor: bool) {
        let Attached {
            topic,
            source,
            resumed,
        } = attached;
        if !self.control.on_attached(&topic) {
            return;
        }
        if matches!(resumed.answer, fanfare_core::gap::Answer::Recovered(_)) {
            self.stats.resumed.fetch_add(1, Ordering::Relaxed);
        }
        let few = self.control.topics().count() <= limit::TOPICS;
        self.output
            .clone()
            .begin(id, &topic, source, &resumed, few || needs_cursor);
    }

    pub(super) fn lost(&mut self, sub: u64, why: Refusal) {
        let Some(topic) = self.output.topic_of(sub) else {
            return;
        };
        if let Some(reason) = why.end {
            self.control.on_detached(&topic);
            if self.output.finish(topic, reason) && self.memberships.is_none() {
                self.end(why);
            }
            return;
        }
        if !self.stats.interactive {
            return self.end(why);
        }
        self.end_topic(&topic, &why);
        self.control.on_detached(&topic);
        let (id, why) = (None, Some(why));
        self.output.send(Event::Unsubscribed { id, topic, why });
    }
}
