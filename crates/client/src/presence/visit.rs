//! A stay in a topic, as the application holds it. The connections are the `visitor`'s, a task of its own.

use std::fmt;
use std::future::IntoFuture;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use fanfare_core::name::TopicName;
use fanfare_core::presence;
use fanfare_host::Clock;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::member::{data_of, id_of, members_of};
use super::visitor::{DataUpdate, Standing, Visitor};
use crate::error::Error;
use crate::stamp::Stamp;
use crate::subscription::Word;
use crate::told::Told;
use crate::transport::Transport;
use crate::way::Way;

/// A topic to be joined; awaiting it joins it.
#[must_use = "a topic is joined when this is awaited"]
pub struct Join {
    way: Way,
    transports: Vec<Transport>,
    word: Word,
    join: Result<presence::Join, Error>,
}

impl Join {
    pub(crate) fn new(
        way: Way,
        transports: Vec<Transport>,
        word: Word,
        topic: Result<TopicName, Error>,
    ) -> Self {
        let join = topic.map(|topic| presence::Join {
            topic,
            member: None,
            guest: false,
            data: None,
            data_age_ms: 0,
        });
        Self {
            way,
            transports,
            word,
            join,
        }
    }

    fn changed(mut self, change: impl FnOnce(&mut presence::Join) -> Result<(), Error>) -> Self {
        self.join = self
            .join
            .and_then(|mut join| change(&mut join).map(|()| join));
        self
    }

    /// The member's id, on an open node or with an API key. With a token the id is its `sub`. Who has none is a guest.
    pub fn member(self, id: impl fmt::Display) -> Self {
        self.changed(|join| {
            join.member = Some(id_of("member", &id.to_string())?);
            Ok(())
        })
    }

    /// To be counted, and not listed. That does not work over polls.
    pub fn guest(self) -> Self {
        self.changed(|join| {
            join.guest = true;
            Ok(())
        })
    }

    /// What the member says of itself: anything that serde writes as at most 1 KiB of JSON.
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
            set: Stamp::of(&*self.way.machine.clock),
        };
        let (update, updates) = watch::channel(first);
        let (report, standing) = watch::channel(Standing::default());
        let visit = Visit {
            topic: join.topic.clone(),
            clock: AssertUnwindSafe(self.way.machine.clock.clone()),
            update,
            standing,
            leaving: CancellationToken::new(),
        };
        let tasks = self.way.machine.tasks.clone();
        let visitor = Visitor::new(self.way, self.transports, join, updates, report);
        tasks.spawn(visitor.run(self.word, visit.leaving.clone()));
        visit.answer(1).await?;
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

/// A stay in a topic. It joins again after each reconnect, on any node, whether or not you await anything.
///
/// Dropping it ends its connection. The member is gone 15 s later, unless it is back by then: so nobody notices a
/// restart of your program.
#[must_use = "a visit ends when this is dropped"]
pub struct Visit {
    topic: TopicName,
    /// A visit only reads the clock, so a panic cannot leave that in a broken state.
    clock: AssertUnwindSafe<Arc<dyn Clock>>,
    update: watch::Sender<DataUpdate>,
    standing: watch::Receiver<Standing>,
    leaving: CancellationToken,
}

impl Visit {
    /// The topic.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// Changes the member's data, and waits until a node has it, through every outage. At most two changes a second
    /// are sent. If it is refused, the visit goes on with the data that it had. Once this was polled the data is on
    /// its way, also if it is dropped then.
    pub async fn update(&mut self, data: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let data = Some(data_of(data)?);
        let number = self.update.borrow().number + 1;
        let set = Stamp::of(&**self.clock);
        self.update.send_replace(DataUpdate { number, data, set });
        self.answer(number).await
    }

    /// Takes the member out at once, unless it has other connections. Only a WebSocket can say that: over another
    /// transport, or during an outage, this is the same as dropping the visit.
    pub async fn leave(self) {
        self.leaving.cancel();
        self.ended().await;
    }

    /// Waits until the visit cannot go on, and says why: new credentials do not allow it, the user has logged out, or
    /// the client is closed. Safe to cancel.
    pub async fn ended(&self) -> Error {
        let over = self.until(|standing| standing.ended.is_some()).await;
        over.ended.unwrap_or_else(runtime_gone)
    }

    async fn answer(&self, number: u64) -> Result<(), Error> {
        let is_over = |standing: &Standing| standing.answered >= number || standing.ended.is_some();
        let standing = self.until(is_over).await;
        match standing.answered >= number {
            true => standing.refused.map_or(Ok(()), Err),
            false => Err(standing.ended.unwrap_or_else(runtime_gone)),
        }
    }

    /// How it stands once that is so, or the visitor is gone.
    async fn until(&self, is_so: impl FnMut(&Standing) -> bool) -> Standing {
        let mut standing = self.standing.clone();
        standing.wait_for(is_so).await.ok();
        standing.borrow().clone()
    }
}

/// The visitor's task is gone without having said why.
fn runtime_gone() -> Error {
    let why = "the runtime on which the topic was joined was shut down: join it again";
    Error::Refused(Told::local("closed", why).into())
}
