//! The application's handle to a membership in a topic. The `visitor` task owns the connections.

use std::fmt;
use std::future::IntoFuture;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use fanfare_host::Clock;
use fanfare_types::name::TopicName;
use fanfare_types::presence;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::member::{data_of, id_of, members_of};
use super::visitor::{DataUpdate, PresenceTask, VisitState};
use crate::error::Error;
use crate::requester::Requester;
use crate::server_error::ServerError;
use crate::stamp::Stamp;
use crate::subscription::ClientSignals;
use crate::transport::Transport;

/// A builder for joining a topic, returned by [`Client::join`](crate::Client::join). Await it to
/// join.
#[must_use = "a topic is joined when this is awaited"]
pub struct Join {
    requester: Requester,
    transports: Vec<Transport>,
    signals: ClientSignals,
    join: Result<presence::Join, Error>,
}

impl Join {
    pub(crate) fn new(
        requester: Requester,
        transports: Vec<Transport>,
        signals: ClientSignals,
        topic: Result<TopicName, Error>,
    ) -> Self {
        let join = topic.map(|topic| presence::Join {
            topic,
            member: None,
            guest: false,
            data: None,
            data_age_ms: 0,
            data_set_ms: None,
        });
        Self {
            requester,
            transports,
            signals,
            join,
        }
    }

    fn changed(mut self, change: impl FnOnce(&mut presence::Join) -> Result<(), Error>) -> Self {
        self.join = self
            .join
            .and_then(|mut join| change(&mut join).map(|()| join));
        self
    }

    /// Sets the member's id, on a node without authentication or with an API key. With a token, the
    /// id is its `sub`. A client without an id is a guest.
    pub fn member(self, id: impl fmt::Display) -> Self {
        self.changed(|join| {
            join.member = Some(id_of("member", &id.to_string())?);
            Ok(())
        })
    }

    /// Joins as a guest, which is counted but not listed. This does not work over polls.
    pub fn guest(self) -> Self {
        self.changed(|join| {
            join.guest = true;
            Ok(())
        })
    }

    /// Sets the member's data: any value that serializes to at most 1 KiB of JSON.
    pub fn data(self, data: &(impl Serialize + ?Sized)) -> Self {
        self.changed(|join| {
            join.data = Some(data_of(data)?);
            Ok(())
        })
    }

    async fn begin(self) -> Result<Visit, Error> {
        let join = self.join?;
        members_of(&join.topic)?;
        let first = DataUpdate {
            number: 1,
            data: join.data.clone(),
            set: Stamp::read(&*self.requester.machine.clock),
        };
        let (update, updates) = watch::channel(first);
        let (report, state) = watch::channel(VisitState::default());
        let visit = Visit {
            topic: join.topic.clone(),
            clock: AssertUnwindSafe(self.requester.machine.clock.clone()),
            update,
            state,
            leaving: CancellationToken::new(),
        };
        let tasks = self.requester.machine.tasks.clone();
        let visitor = PresenceTask::new(self.requester, self.transports, join, updates, report);
        tasks.spawn(visitor.run(self.signals, visit.leaving.clone()));
        visit.until_confirmed(1).await?;
        Ok(visit)
    }
}

impl IntoFuture for Join {
    type Output = Result<Visit, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.begin().boxed()
    }
}

/// A membership in a topic. A background task joins again after each reconnect, on any node.
///
/// Dropping the visit closes its connection. The member is removed 15 s later unless it has joined
/// again by then, so a restart of your program goes unnoticed.
#[must_use = "a visit ends when this is dropped"]
pub struct Visit {
    topic: TopicName,
    /// A visit only reads the clock, so a panic cannot leave that in a broken state.
    clock: AssertUnwindSafe<Arc<dyn Clock>>,
    update: watch::Sender<DataUpdate>,
    state: watch::Receiver<VisitState>,
    leaving: CancellationToken,
}

impl Visit {
    /// Returns the topic.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// Changes the member's data, and waits through outages until a node has accepted it.
    ///
    /// At most two changes a second are sent. If a change is refused, the visit continues with its
    /// previous data. Once the future has been polled, the data is sent even if the future is
    /// dropped.
    pub async fn update(&mut self, data: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let data = Some(data_of(data)?);
        let number = self.update.borrow().number + 1;
        let set = Stamp::read(&**self.clock);
        self.update.send_replace(DataUpdate { number, data, set });
        self.until_confirmed(number).await
    }

    /// Removes the member at once, unless it has other connections. This needs a WebSocket: over
    /// another transport, or during an outage, it is the same as dropping the visit.
    pub async fn leave(self) {
        self.leaving.cancel();
        self.ended().await;
    }

    /// Waits until the visit has ended, and returns the reason: new credentials do not allow it,
    /// the user has logged out, or the client is closed. Cancel safe.
    pub async fn ended(&self) -> Error {
        let over = self.until(|state| state.ended.is_some()).await;
        over.ended.unwrap_or_else(runtime_gone)
    }

    async fn until_confirmed(&self, number: u64) -> Result<(), Error> {
        let is_over = |state: &VisitState| state.confirmed >= number || state.ended.is_some();
        let state = self.until(is_over).await;
        match state.confirmed >= number {
            true => state.refused.map_or(Ok(()), Err),
            false => Err(state.ended.unwrap_or_else(runtime_gone)),
        }
    }

    /// Returns the state once it satisfies the predicate, or once the task has ended.
    async fn until(&self, predicate: impl FnMut(&VisitState) -> bool) -> VisitState {
        let mut state = self.state.clone();
        state.wait_for(predicate).await.ok();
        state.borrow().clone()
    }
}

/// Returns the error for a task that has ended without reporting a reason.
fn runtime_gone() -> Error {
    let why = "the runtime on which the topic was joined was shut down: join it again";
    Error::Refused(ServerError::local("closed", why).into())
}
