//! Controls a session by calls that return their results, for protocols whose requests and replies
//! do not correspond to [`Command`](super::Command)s and [`Event`](super::Event)s.

#[cfg(test)]
mod tests;

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::validity::Validity;

use super::actor::{Options, SessionRef, State};
use super::handle::{Session, SessionHandle};
use super::prepare::{Prepared, Start, attach_at};
use super::wire::Wire;
use crate::Edge;
use crate::auth::Principal;

/// Controls an interactive session, but does not keep it open.
///
/// The methods take the session's lock, so calling them from a [`Wire`] or within
/// [`SessionHandle::write`] can deadlock. The refusals that they return are already recorded in the
/// trace and the metrics.
pub struct Control<W> {
    handle: SessionHandle<W>,
    actor: SessionRef,
}

impl<W> Clone for Control<W> {
    fn clone(&self) -> Self {
        Self {
            handle: self.handle.clone(),
            actor: self.actor.clone(),
        }
    }
}

impl<W: Wire> Session<W> {
    pub fn control(&self) -> Control<W> {
        Control {
            handle: self.handle().clone(),
            actor: self.actor().clone(),
        }
    }
}

impl<W: Wire> Control<W> {
    pub fn handle(&self) -> &SessionHandle<W> {
        &self.handle
    }

    /// Opens the session as `hello` would, but sends no `welcome`.
    pub fn open(&self, principal: &Principal, options: Options) -> Result<(), Refusal> {
        self.call(|state| state.open(&principal.rights, options))
    }

    /// Replaces the session's rights. A subscription that the new rights do not allow ends, unless
    /// it has its own permit (see [`prepare`](Self::prepare)).
    ///
    /// The new rights must have the same subject, unless the session was anonymous. If they are
    /// refused, the session is unchanged.
    pub fn refresh(&self, principal: &Principal) -> Result<(), Refusal> {
        self.call(|state| state.replace_rights(&principal.rights))
    }

    /// Names a user of the session, so that the user's next revocation ends the session. If the
    /// session has no subject, operators can also list, trace and disconnect it under `subject`.
    ///
    /// The session's rights and limits do not change. An anonymous session can still get another
    /// subject from [`refresh`](Self::refresh).
    pub fn attribute_to(&self, subject: &str) {
        self.actor
            .with(|state| state.running().map(|state| state.attribute_to(subject)));
    }

    /// Authorizes a topic and finds its start, without changing the session.
    ///
    /// Pass a `permit` if the caller has itself verified a credential for this topic. The permit
    /// says how long that credential is valid, and is checked instead of the session's grants.
    pub async fn prepare(
        &self,
        topic: TopicName,
        start: Start,
        permit: Option<Validity>,
    ) -> Result<Prepared, Refusal> {
        let common = self.call(|state| state.check_topic(&topic, permit))?;
        // Boxed, so that the future of an idle connection stays small.
        let (attached, lost) = Box::pin(attach_at(&common, &topic, start))
            .await
            .inspect_err(|why| {
                self.refused(Some(&topic), why);
                // The clients of adapters retry on the same connection, which cannot succeed while
                // only other nodes can serve the topic's shard. Record that the session needs the
                // shard, so that such an outage ends the session and the client reconnects
                // elsewhere.
                if why.code == Code::NotReady {
                    self.handle.stats.depend_on(&common.state.directory, &topic);
                }
            })?;
        let attached = Box::new(attached);
        if let Some(gap) = lost {
            self.handle.delivery.counts().note_gap(&topic, &gap);
        }
        Ok(Prepared { attached, permit })
    }

    /// Records that the adapter reads a topic's list of members for this client. If only other
    /// nodes can serve the shard that holds the list, the session then ends, so that the client
    /// reconnects elsewhere.
    pub fn depend_on_members(&self, edge: &Edge, topic: &TopicName) {
        if let Some(members) = topic.members() {
            self.handle.stats.depend_on(edge.directory(), &members);
        }
    }

    /// Records that a request has failed which the adapter made for this client. If only other nodes
    /// can serve the request's topic, the session then ends, so that the client reconnects elsewhere.
    pub fn depend_on_failed(&self, edge: &Edge, why: &Refusal) {
        self.handle.stats.depend_on_failed(edge.directory(), why);
    }

    /// Starts delivering a prepared topic. If the subscription is accepted, `reply` is called
    /// first, so that the adapter can queue its response ahead of the first message.
    pub fn begin(&self, prepared: Prepared, reply: impl FnOnce(&mut W)) -> Result<(), Refusal> {
        self.call(|state| state.begin(prepared, || self.handle.delivery.with_open_wire(reply)))
    }

    /// Ends the subscription to a topic without sending an event. Returns false if the topic was
    /// not subscribed.
    pub fn unsubscribe(&self, topic: &TopicName) -> bool {
        self.actor.with(|state| state.remove_topic(topic)) == Some(true)
    }

    pub fn is_subscribed(&self, topic: &TopicName) -> bool {
        self.actor.with(|state| state.is_subscribed(topic)) == Some(true)
    }

    /// Replaces the permit of a subscribed topic (see [`prepare`](Self::prepare)), for example to
    /// extend its validity.
    pub fn renew(&self, topic: &TopicName, permit: Validity) -> Result<(), Refusal> {
        self.call(|state| state.renew(topic, permit))
    }

    /// Returns the session's client and rights. The rights are extended to allow reading the
    /// history of each topic that has a permit (see [`prepare`](Self::prepare)).
    pub fn principal(&self) -> Result<Principal, Refusal> {
        self.call(|state| state.principal())
    }

    /// Records a refusal in the session's trace and in the metrics. The adapter calls this for
    /// requests that it refuses itself.
    pub fn refused(&self, topic: Option<&TopicName>, why: &Refusal) {
        let counts = self.handle.delivery.counts();
        counts.metrics.refusals.note(why.wire_code());
        counts.trace(|tracer| tracer.refused(topic, why));
    }

    /// Ends the session with [`Event::Disconnect`](super::Event::Disconnect). Does nothing if the
    /// session has already ended.
    pub fn disconnect(&self, why: Refusal) {
        self.actor
            .with(|state| state.running().map(|state| state.end(why)));
    }

    fn call<T>(&self, act: impl FnOnce(&mut State) -> Result<T, Refusal>) -> Result<T, Refusal> {
        match self.actor.with(|state| state.running().map(act)).flatten() {
            Some(result) => result.inspect_err(|why| self.refused(why.topic.as_ref(), why)),
            None => Err(Refusal::new(Code::SessionExpired, "the session has ended")),
        }
    }
}
