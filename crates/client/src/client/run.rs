//! Writes a topic that ends. A run keeps its topic from being abandoned while it is silent, and learns
//! of a stop from the refusal of its next message.

mod status;

use std::convert::Infallible;
use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;

use fanfare_types::end::{EndReason, KEEPALIVE};
use fanfare_types::position::Position;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::publish::Series;
use super::{Client, Publish, Write, Writer};
use crate::chain::Chain;
use crate::error::Error;
use crate::payload::Payload;
use crate::server_error::{ServerError, UNSUPPORTED};
use status::RunStatus;

impl Client {
    /// Begins a topic that ends, such as an LLM response. Awaiting the result returns its writer.
    ///
    /// It fails with `expectation_failed` if another writer was first, with `topic_ended` if
    /// [`stop`](Self::stop) was, and with `unsupported` if the topic lacks the rule `end_after`.
    pub fn open(&self, topic: impl fmt::Display) -> OpenRun {
        OpenRun {
            template: self.publish(topic, ""),
        }
    }

    /// Ends a topic as `stopped`, from any process, even before it is opened. The first end wins, and
    /// this returns its reason.
    pub async fn stop(&self, topic: impl fmt::Display) -> Result<EndReason, Error> {
        let series = Series {
            chain: Arc::default(),
            login: self.0.tokens.login(),
        };
        send_last(self.publish(topic, ""), EndReason::Stopped, series).await
    }
}

/// Publishes the last message of a topic, and returns the reason that won.
async fn send_last(
    message: Publish,
    reason: EndReason,
    series: Series,
) -> Result<EndReason, Error> {
    match message.end(reason).send_alone(series).await {
        Ok(_) => Ok(reason),
        Err(error) => error.end().ok_or(error),
    }
}

/// A builder for a [`Run`], returned by [`Client::open`]. Await it to open the topic.
#[must_use = "the topic is opened when this is awaited"]
pub struct OpenRun {
    template: Publish,
}

impl OpenRun {
    /// Names the [author](Publish::author) of all messages of the run.
    pub fn author(mut self, subject: impl fmt::Display) -> Self {
        self.template = self.template.author(subject);
        self
    }

    async fn open(self) -> Result<Run, Error> {
        let template = self.template;
        let client = template.client.clone();
        let (machine, login) = (&client.0.settings.machine, client.0.tokens.login());
        let status = Arc::new(RunStatus::new(machine.clock.clone(), login));
        let keepalive = template.clone().event(KEEPALIVE);
        let first = keepalive.clone().expect(Position::NONE);
        let (_, end_after) = first.send_alone(status.side_series()).await?;
        if end_after.is_none() {
            let detail = "the topic cannot end: give its pattern a rule, as in `fanfare topic set 'run.>' \
                          --end-after 30s`; an older cluster first needs `fanfare cluster upgrade`";
            return Err(Error::Refused(
                ServerError::local(UNSUPPORTED, detail).into(),
            ));
        }
        let series = status.main_series();
        let task = keep_open(keepalive, status.clone(), series.chain.clone());
        Ok(Run {
            writer: Writer::new(template.clone(), series, status.aborted.clone()),
            keepalives: Some(AbortOnDropHandle::new(machine.tasks.spawn(task))),
            template,
            status,
        })
    }
}

impl IntoFuture for OpenRun {
    type Output = Result<Run, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.open().boxed()
    }
}

/// Publishes a keepalive whenever the run has been silent for too long.
async fn send_keepalives(
    keepalive: &Publish,
    status: &Arc<RunStatus>,
    written: &Chain,
) -> Infallible {
    loop {
        status.wait_until_silent().await;
        // A message that waits for its ack does the job of a keepalive.
        if written.open.len() == 0 {
            // One that fails has lost no data, so the next one follows as usual.
            drop(keepalive.clone().send_alone(status.side_series()).await);
        }
    }
}

/// Sends keepalives until the run is aborted, and aborts it if its client or its user is gone.
async fn keep_open(keepalive: Publish, status: Arc<RunStatus>, written: Arc<Chain>) {
    let inner = &keepalive.client.0;
    let why = tokio::select! { biased;
        why = status.aborted.closed() => why,
        why = inner.closing.closed() => why,
        Ok(_) = inner.tokens.token(|token| token.login > status.login) => {
            Error::Refused(ServerError::logged_out().into())
        }
        never = send_keepalives(&keepalive, &status, &written) => match never {},
    };
    status.aborted.close(why.into_not_published());
}

/// The writer of a topic that ends. While it is silent, it publishes keepalives, which readers skip.
///
/// Finish it with [`end`](Self::end) or [`fail`](Self::fail). If it is dropped before that, the cluster
/// ends the topic as `abandoned` after the time of the rule `end_after`.
#[must_use = "a run that is dropped is abandoned"]
pub struct Run {
    writer: Writer,
    /// The topic and the author of each message.
    template: Publish,
    status: Arc<RunStatus>,
    /// `None` once the run has begun to end.
    keepalives: Option<AbortOnDropHandle<()>>,
}

impl Run {
    /// Writes a message, like [`Writer::write`]. It fails once the [`signal`](Self::signal) is
    /// cancelled, after a stop with `topic_ended`.
    pub fn write(&mut self, payload: impl Into<Payload>) -> Write<'_> {
        self.writer.write(payload)
    }

    /// Ends the topic as `done`, with a last message that may be empty, once all others are acked.
    /// Awaiting the result returns the reason that won, which is another if the topic had already ended.
    ///
    /// If a message has failed for any other cause, this returns that failure, and only
    /// [`fail`](Self::fail) can end the topic.
    pub fn end(&mut self, payload: impl Into<Payload>) -> EndRun<'_> {
        self.last_message(payload.into(), EndReason::Done)
    }

    /// Like [`end`](Self::end), but with the reason `failed`, and even after a message has failed.
    pub fn fail(&mut self, payload: impl Into<Payload>) -> EndRun<'_> {
        self.last_message(payload.into(), EndReason::Failed)
    }

    /// Returns a token that is cancelled when the run cannot continue: it was stopped or abandoned, a
    /// message has failed, the client has closed, the user has logged out, or the run was dropped
    /// unfinished. Use it to cancel the work that produces the messages.
    pub fn signal(&self) -> CancellationToken {
        self.status.aborted.token()
    }

    /// Returns why the topic has ended, once the run has learned that.
    pub fn reason(&self) -> Option<EndReason> {
        self.status.reason()
    }

    fn last_message(&mut self, payload: Payload, reason: EndReason) -> EndRun<'_> {
        EndRun {
            message: self.template.with_payload(payload),
            run: self,
            reason,
        }
    }

    async fn finish(&mut self, message: Publish, reason: EndReason) -> Result<EndReason, Error> {
        (self.writer.has_ended, self.keepalives) = (true, None);
        // A run that has lost a message may fail, but it is never done.
        if reason == EndReason::Done && self.reason().is_none() {
            let acked = self.writer.wait_for_acks().await;
            if self.reason().is_none() {
                acked?;
            }
        }
        if let Some(earlier) = self.reason() {
            return Ok(earlier);
        }
        let won = send_last(message, reason, self.status.side_series()).await;
        let won = won.inspect_err(|error| self.status.aborted.close(error.clone()))?;
        self.status.on_ended(won);
        Ok(won)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.reason().is_none() {
            self.status.aborted.close(Error::Ended);
        }
    }
}

/// A builder for the last message of a [`Run`]. Await it to end the topic.
#[must_use = "the topic ends when this is awaited"]
pub struct EndRun<'a> {
    run: &'a mut Run,
    message: Publish,
    reason: EndReason,
}

impl EndRun<'_> {
    /// See [`Publish::event`].
    pub fn event(mut self, name: impl Into<String>) -> Self {
        self.message = self.message.event(name);
        self
    }

    /// See [`Publish::tag`].
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.message = self.message.tag(key, value);
        self
    }
}

impl<'a> IntoFuture for EndRun<'a> {
    type Output = Result<EndReason, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.run.finish(self.message, self.reason).boxed()
    }
}
