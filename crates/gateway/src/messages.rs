//! Publishes the messages of one request of a dialect, if possible all or none of them.
//!
//! The dialects' SDKs cannot repeat a part of a request. Once one message may have been stored, the
//! node therefore retries those that were refused for a temporary reason.

use std::collections::{HashMap, HashSet};
use std::pin::Pin;
use std::time::Duration;

use fanfare_core::code::{Code, Outcome};
use fanfare_core::grant::Rights;
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_edge::publish::{PublishStream, Published};
use fanfare_host::Clock;
use futures_util::FutureExt as _;
use futures_util::future::MaybeDone;
use tokio::task::unconstrained;

/// The shortest pause before a retry, so that a high rate limit is not asked for each single message.
const MIN_PAUSE_MS: u64 = 20;
/// The pause after a refusal that names no delay. It allows several retries within a timeout.
const USUAL_PAUSE_MS: u64 = 250;
/// The delay that a backend is told if the refusal names none. `Retry-After` counts in seconds.
const RETRY_AFTER_MS: u64 = 1_000;

/// The messages of a request. Those of one topic are stored in order.
pub(crate) struct Messages<'a> {
    stream: PublishStream,
    rights: &'a Rights,
    clock: &'a dyn Clock,
    /// The time for storing a message once it is admitted, and also for beginning retries.
    timeout: Duration,
    pending: Vec<Message>,
    /// The number of acks among `pending` that [`has_advanced`](Self::has_advanced) has seen.
    seen_acks: usize,
    /// The topics of messages that were given up, which no retry may overtake.
    blocked: HashSet<TopicName>,
    effect: Effect,
    /// The first temporary failure, or the first with an unknown outcome if there is one.
    failure: Option<Refusal>,
}

/// What a request may have stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Nothing,
    /// Only messages with idempotency keys, so that a repeat is recognized.
    Keyed,
    Unkeyed,
}

struct Message {
    /// This is `None` if the message was refused before it became a draft.
    draft: Option<Draft>,
    result: MaybeDone<Published>,
}

impl Message {
    fn result(&mut self) -> Option<&Result<Receipt, Refusal>> {
        Pin::new(&mut self.result).output_mut().map(|one| &*one)
    }

    fn temporary_failure(&mut self) -> Option<&Refusal> {
        let failure = self.result()?.as_ref().err();
        failure.filter(|why| why.is_retryable())
    }

    fn effect(&mut self) -> Effect {
        let is_keyed = self.draft.as_ref().is_some_and(|draft| draft.key.is_some());
        match self.result() {
            Some(Err(why)) if why.outcome != Outcome::Unknown => Effect::Nothing,
            _ if is_keyed => Effect::Keyed,
            _ => Effect::Unkeyed,
        }
    }
}

impl<'a> Messages<'a> {
    pub(crate) fn new(
        stream: PublishStream,
        rights: &'a Rights,
        clock: &'a dyn Clock,
        timeout: Duration,
    ) -> Self {
        Self {
            stream,
            rights,
            clock,
            timeout,
            pending: Vec::new(),
            seen_acks: 0,
            blocked: HashSet::new(),
            effect: Effect::Nothing,
            failure: None,
        }
    }

    /// Submits the next message. Returns its refusal if this node has refused it for now.
    pub(crate) async fn submit(&mut self, draft: Draft) -> Option<&Refusal> {
        let result = self.send(draft.clone(), true).await;
        let draft = Some(draft);
        self.pending.push(Message { draft, result });
        self.pending.last_mut()?.temporary_failure()
    }

    /// Records that the next message is refused without being submitted.
    pub(crate) fn refuse(&mut self, why: Refusal) {
        self.pending.push(Message {
            draft: None,
            result: MaybeDone::Done(Err(why)),
        });
    }

    async fn send(&self, draft: Draft, in_order: bool) -> MaybeDone<Published> {
        let mut published = match self.stream.reserve_next(&draft, in_order).await {
            Ok(room) => (self.stream).submit(self.rights, room, draft, self.timeout, in_order),
            Err(why) => Published::refused(why),
        };
        match published.known() {
            Some(result) => MaybeDone::Done(result),
            None => MaybeDone::Future(published),
        }
    }

    /// Returns true if an unfinished message has been acked since the previous call.
    pub(crate) fn has_advanced(&mut self) -> bool {
        let mut acks = 0;
        for message in &mut self.pending {
            // Tokio would otherwise hide the results beyond the task's budget.
            unconstrained(&mut message.result).now_or_never();
            acks += usize::from(message.result().is_some_and(Result::is_ok));
        }
        acks > std::mem::replace(&mut self.seen_acks, acks)
    }

    /// Returns the results of the messages since the previous call, in their order.
    pub(crate) async fn finish(&mut self) -> Vec<Result<Receipt, Refusal>> {
        let deadline = self.clock.now() + self.timeout;
        let mut pending = std::mem::take(&mut self.pending);
        self.seen_acks = 0;
        loop {
            for message in &mut pending {
                (&mut message.result).await;
                self.effect = self.effect.max(message.effect());
            }
            // The backend itself can repeat a request that has stored nothing.
            if self.effect == Effect::Nothing {
                break;
            }
            let (open, pause) = self.retries(&mut pending);
            if open.is_empty() || self.clock.now() + pause >= deadline {
                break;
            }
            self.clock.sleep(pause).await;
            Box::pin(self.retry(open)).await;
        }
        pending.into_iter().map(|one| self.close(one)).collect()
    }

    /// Returns the messages that may be submitted again, and the delay of the first one.
    fn retries<'m>(&self, pending: &'m mut [Message]) -> (Vec<&'m mut Message>, Duration) {
        let (mut open, mut pause_ms, mut stopped) = (Vec::new(), None, HashSet::new());
        // The stream remembers only so many refused topics, so a later message may have passed.
        let mut last_stored = HashMap::new();
        for (index, message) in pending.iter_mut().enumerate() {
            if message.effect() != Effect::Nothing {
                last_stored.extend(message.draft.as_ref().map(|one| (one.topic.clone(), index)));
            }
        }
        for (index, message) in pending.iter_mut().enumerate() {
            let Some(why) = message.temporary_failure() else {
                continue;
            };
            // A node that is leaving never accepts messages again.
            let is_final = why.outcome == Outcome::Unknown || why.code == Code::Draining;
            let delay_ms = why.retry_after_ms.unwrap_or(USUAL_PAUSE_MS);
            let Some(Draft { topic, .. }) = &message.draft else {
                continue;
            };
            if is_final || last_stored.get(topic).is_some_and(|last| *last > index) {
                stopped.insert(topic.clone());
            } else if !stopped.contains(topic) && !self.blocked.contains(topic) {
                pause_ms.get_or_insert(delay_ms);
                open.push(message);
            }
        }
        let pause_ms = pause_ms.unwrap_or(0).max(MIN_PAUSE_MS);
        (open, Duration::from_millis(pause_ms))
    }

    /// Submits messages again, until this node refuses one. A limit that has refused one message would
    /// mostly refuse the next ones too.
    async fn retry(&self, open: Vec<&mut Message>) {
        let mut restarted = HashSet::new();
        for message in open {
            let Some(draft) = message.draft.clone() else {
                continue;
            };
            // The first message of each topic lifts the hold that its refusal has caused.
            let in_order = !restarted.insert(draft.topic.clone());
            message.result = self.send(draft, in_order).await;
            if message.temporary_failure().is_some() {
                return;
            }
        }
    }

    fn close(&mut self, mut message: Message) -> Result<Receipt, Refusal> {
        let result = Pin::new(&mut message.result).take_output();
        let result = result.expect("every result has been awaited");
        if let Err(why) = &result
            && why.is_retryable()
        {
            self.blocked.extend(message.draft.map(|draft| draft.topic));
            let is_unknown = |why: &Refusal| why.outcome == Outcome::Unknown;
            self.failure
                .take_if(|first| is_unknown(why) && !is_unknown(first));
            self.failure.get_or_insert_with(|| why.clone());
        }
        result
    }

    /// Returns the refusal of the whole request, if a finished message has failed for a temporary
    /// reason, and a repeat of the request would store nothing twice.
    pub(crate) fn into_refusal(self) -> Option<Refusal> {
        let mut why = self.failure?;
        match self.effect {
            Effect::Nothing => {}
            Effect::Keyed => why.detail += "; repeat the request with the same idempotency keys",
            Effect::Unkeyed => return None,
        }
        Some(with_delay(why))
    }
}

/// Makes sure that a temporary refusal says when to repeat the request.
pub(crate) fn with_delay(mut why: Refusal) -> Refusal {
    if why.is_retryable() {
        why.retry_after_ms.get_or_insert(RETRY_AFTER_MS);
    }
    why
}

#[cfg(test)]
mod tests;
