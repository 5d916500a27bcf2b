//! Shares the token `State` between connections, and runs the task that calls the source while a
//! token is needed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_types::name::{TopicName, TopicPattern};
use futures_util::future::{BoxFuture, FutureExt as _, select_all};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::state::State;
use super::topics::Need;
use super::{Fetched, Source, Token};
use crate::closing::Closing;
use crate::error::Error;
use crate::machine::{Machine, sleep};
use crate::server_error::{Ending, NO_TOKEN, ServerError};
use crate::stamp::Stamp;

/// Abandoned calls keep running, since their result may still be useful. Beyond this many, the
/// oldest is dropped.
const MAX_CALLS: usize = 4;
/// How often `applied` checks whether the connections use the new token.
const APPLIED_CHECK: Duration = Duration::from_millis(10);
/// A connection that has not noticed a new token after this time is not being read. Its reader
/// still holds a future, as a stream does between two polls.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);

/// A running call: it returns its number, the topics that it named, and its result.
type Call = BoxFuture<'static, (u64, Vec<TopicName>, Fetched)>;

/// The tokens that the connections of one client share.
pub(crate) struct Store {
    machine: Machine,
    source: Source,
    is_fixed: bool,
    /// The client that ends when there are no more tokens, if this store belongs to one.
    closing: Option<Closing>,
    state: Mutex<State>,
    /// Wakes the callers that wait for a token. The task stops when there are none.
    changed: watch::Sender<()>,
    is_fetching: AtomicBool,
    wake_task: Notify,
    usages: Mutex<Vec<Weak<Usage>>>,
}

/// Which token one connection uses, so that `applied` can wait for it.
#[derive(Default)]
pub(crate) struct Usage {
    /// The serial of its token, or 0 if it is not connected.
    pub(crate) serial: AtomicU64,
    /// A connection that nobody reads cannot act. It changes its token when it is read again.
    pub(crate) is_read: AtomicBool,
    /// The serial of the newest token that it has seen.
    pub(crate) noticed: AtomicU64,
}

/// Adds an entry to a list, and removes those that were dropped.
pub(crate) fn register<T>(list: &mut Vec<Weak<T>>, entry: &Arc<T>) {
    if list.len() == list.capacity() {
        list.retain(|entry| entry.strong_count() > 0);
        // Doubling the capacity keeps these sweeps rare.
        list.reserve(list.len());
    }
    list.push(Arc::downgrade(entry));
}

/// What an operation needs a token to grant.
enum Wanted {
    Topic(TopicName, Need),
    Pattern(TopicPattern),
    Admin,
}

/// Keeps a topic or pattern in the calls of the token function until it is dropped.
pub(crate) struct Interest {
    store: Arc<Store>,
    wanted: Wanted,
    /// How many calls had begun before.
    since: u64,
}

impl Interest {
    /// Records that a node refused the topic to this token. Returns whether a newer token may help,
    /// and if so requests one.
    pub(crate) fn on_denied(&self, token: &Token) -> bool {
        let denied = |state: &mut State| {
            let Wanted::Topic(topic, need) = &self.wanted else {
                return state.on_denied(token, None, self.since);
            };
            if let Need::Request = need {
                state.topics.on_refused(topic);
            }
            state.on_denied(token, Some(topic), self.since)
        };
        !self.store.is_fixed && self.store.update(denied)
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        if !self.store.is_fixed {
            let mut state = self.store.state.lock();
            match &self.wanted {
                Wanted::Topic(topic, need) => state.topics.remove(topic, *need),
                Wanted::Pattern(pattern) => state.topics.remove_pattern(pattern),
                Wanted::Admin => {}
            }
        }
    }
}

/// Marks the task as stopped however it ends, even if its runtime is dropped.
struct Fetching(Arc<Store>);

impl Drop for Fetching {
    fn drop(&mut self) {
        self.0.state.lock().on_calls_dropped();
        self.0.is_fetching.store(false, Ordering::SeqCst);
        self.0.changed.send_replace(());
    }
}

impl Store {
    /// Creates a store for the machine's own tokens, for a publisher or subscriber without a
    /// client.
    pub(crate) fn of(machine: &Machine) -> Arc<Self> {
        Self::new(machine, Source::Tokens(machine.tokens.clone()), None)
    }

    pub(crate) fn new(machine: &Machine, source: Source, closing: Option<Closing>) -> Arc<Self> {
        let limit = source.retry_limit();
        let mut state = State::new(matches!(source, Source::Function(_)), limit);
        state.is_standalone = closing.is_none();
        let store = Arc::new(Self {
            machine: machine.clone(),
            source,
            is_fixed: limit == Some(Duration::ZERO),
            closing,
            state: Mutex::new(state),
            changed: watch::Sender::default(),
            is_fetching: AtomicBool::new(false),
            wake_task: Notify::new(),
            usages: Mutex::default(),
        });
        // A fixed token needs no task.
        if store.is_fixed {
            match store.begin_call().now_or_never() {
                Some(result) => store.on_result(result),
                None => store.state.lock().on_calls_dropped(),
            }
        }
        store
    }

    /// Returns whether the token never changes, so that fetching another one cannot help.
    pub(crate) fn is_fixed(&self) -> bool {
        self.is_fixed
    }

    /// Returns the number of logouts so far.
    pub(crate) fn login(&self) -> u64 {
        self.state.lock().newest().map_or(0, |token| token.login)
    }

    /// Returns why there will be no more tokens, if that is the case.
    pub(crate) fn ended(&self) -> Option<Box<ServerError>> {
        self.state.lock().ended.clone()
    }

    /// Returns whether [`reopen`](Self::reopen) can lead to a token that works.
    pub(crate) fn can_reopen(&self) -> bool {
        self.closing.is_none() && !self.is_fixed
    }

    /// Lets a publisher without a client try again with later messages, after its tokens were
    /// refused.
    pub(crate) fn reopen(&self) {
        if self.closing.is_none() {
            self.state.lock().reopen();
        }
    }

    /// Returns the current problem with the tokens, if any.
    pub(crate) fn error(&self) -> Option<Error> {
        let state = self.state.lock();
        let failure = || Some(ServerError::token_failed(state.failure.as_ref()?).into());
        let refusal = state.ended.clone().or_else(failure);
        refusal
            .or_else(|| state.refusal.clone())
            .map(Error::Refused)
    }

    /// Returns the error for an operation that timed out waiting for a token, possibly after a
    /// topic was refused.
    pub(crate) fn why_missing(&self, denial: Option<&Ending>) -> Ending {
        let state = self.state.lock();
        match (&state.failure, &state.refusal, denial) {
            (Some(why), ..) => Ending::NotConnected(format!("{NO_TOKEN}: {why}")),
            (None, Some(error), _) => Ending::no_token_after(error),
            (None, None, Some(denial)) => Ending::no_token_after(denial),
            (None, None, None) => Ending::NotConnected(NO_TOKEN.to_owned()),
        }
    }

    /// Registers a topic. The members of a topic count as the topic itself, which is what tokens
    /// grant.
    pub(crate) fn interest(self: &Arc<Self>, topic: &TopicName, need: Need) -> Interest {
        let topic = topic.joined().unwrap_or_else(|| topic.clone());
        self.want(Wanted::Topic(topic, need))
    }

    pub(crate) fn pattern_interest(self: &Arc<Self>, pattern: &TopicPattern) -> Interest {
        self.want(Wanted::Pattern(pattern.clone()))
    }

    pub(crate) fn admin_interest(self: &Arc<Self>) -> Interest {
        self.want(Wanted::Admin)
    }

    fn want(self: &Arc<Self>, wanted: Wanted) -> Interest {
        let mut state = self.state.lock();
        if !self.is_fixed {
            match &wanted {
                Wanted::Topic(topic, need) => state.topics.add(topic, *need),
                Wanted::Pattern(pattern) => state.topics.add_pattern(pattern),
                Wanted::Admin => {}
            }
        }
        Interest {
            store: self.clone(),
            wanted,
            since: state.calls,
        }
    }

    /// Registers a connection.
    pub(crate) fn usage(&self) -> Arc<Usage> {
        let usage = Arc::<Usage>::default();
        register(&mut self.usages.lock(), &usage);
        usage
    }

    /// Changes the state, and wakes all tasks that depend on it.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let (result, ended) = {
            let mut state = self.state.lock();
            (change(&mut state), state.ended.clone())
        };
        if let (Some(error), Some(closing)) = (ended, &self.closing) {
            closing.close(Error::Refused(error));
        }
        self.changed.send_replace(());
        self.wake_task.notify_one();
        result
    }

    pub(crate) fn on_accepted(&self, token: &Token) {
        self.state.lock().on_accepted(token);
        if let Source::Tokens(tokens) = &self.source {
            tokens.taken();
        }
    }

    pub(crate) fn on_expiry(&self, token: &Token, left: Duration) {
        if !self.is_fixed {
            let (now, random) = (self.machine.clock.now(), self.machine.chance.next_u64());
            self.update(|state| state.on_expiry(token, left, now, random));
        }
    }

    pub(crate) fn on_no_response(&self, token: &Token) {
        self.state.lock().on_no_response(token);
    }

    /// Records a refusal. `counts` is false if the connection continues with an older token.
    pub(crate) fn on_refused(&self, token: &Token, error: &ServerError, counts: bool) {
        let at = Stamp::read(&*self.machine.clock);
        self.update(|state| state.on_refused(token, error, counts, at));
    }

    /// Repeats a call that hangs or failed, without further delay.
    pub(crate) fn retry(&self) {
        self.update(State::on_retry);
    }

    /// Returns the token to use now, if there is one. Starts fetching the next one if that is due.
    pub(crate) fn current(self: &Arc<Self>) -> Result<Option<Arc<Token>>, Box<ServerError>> {
        let (token, needs_call) = {
            let mut state = self.state.lock();
            if let Some(error) = &state.ended {
                return Err(error.clone());
            }
            if !self.is_fixed {
                state.on_time(Stamp::read(&*self.machine.clock));
            }
            (state.usable().cloned(), state.needs_call())
        };
        if needs_call {
            match self.is_fetching.swap(true, Ordering::SeqCst) {
                true => self.wake_task.notify_one(),
                false => drop(self.machine.tasks.spawn(fetch(Fetching(self.clone())))),
            }
        }
        Ok(token)
    }

    /// Waits for a usable token that `fits`, and keeps the token renewed meanwhile. Cancel safe.
    pub(crate) async fn token(
        self: &Arc<Self>,
        fits: impl Fn(&Token) -> bool,
    ) -> Result<Arc<Token>, Box<ServerError>> {
        let mut changed = self.changed.subscribe();
        loop {
            if let Some(token) = self.current()?.filter(|token| fits(token)) {
                return Ok(token);
            }
            let renew_at = self.state.lock().renew_at();
            tokio::select! { biased;
                _ = changed.changed() => {}
                () = sleep(&*self.machine.clock, renew_at) => {}
            }
        }
    }

    /// Returns a token from a call that begins now.
    pub(crate) async fn refresh(self: &Arc<Self>) -> Result<Arc<Token>, Box<ServerError>> {
        let call = self.update(State::on_refresh);
        self.token(|token| token.call >= call).await
    }

    /// Waits until no connection that is being read uses a token from before this call.
    pub(crate) async fn applied(self: &Arc<Self>, call: u64) -> Result<(), Box<ServerError>> {
        let notice_by = self.machine.clock.now().saturating_add(NOTICE_TIMEOUT);
        loop {
            let token = self.token(|token| token.call >= call).await?;
            let is_early = self.machine.clock.now() < notice_by;
            let is_behind = |usage: Arc<Usage>| {
                let is_old = (1..token.serial).contains(&usage.serial.load(Ordering::SeqCst));
                let has_noticed = usage.noticed.load(Ordering::SeqCst) >= token.serial;
                is_old && usage.is_read.load(Ordering::SeqCst) && (has_noticed || is_early)
            };
            let usages = self.usages.lock().clone();
            if !usages.iter().filter_map(Weak::upgrade).any(is_behind) {
                return Ok(());
            }
            self.machine.clock.sleep(APPLIED_CHECK).await;
        }
    }

    fn begin_call(&self) -> Call {
        let mut state = self.state.lock();
        let request = state.begin_call(self.machine.clock.now());
        let last = state.newest().and_then(|token| token.secret.clone());
        let (call, topics) = (state.calls, request.topics.clone());
        let fetched = self.source.clone().call(request, last);
        fetched.map(move |fetched| (call, topics, fetched)).boxed()
    }

    fn on_result(&self, (call, topics, fetched): (u64, Vec<TopicName>, Fetched)) {
        let at = Stamp::read(&*self.machine.clock);
        let random = match self.is_fixed {
            true => 0,
            false => self.machine.chance.next_u64(),
        };
        self.update(|state| state.on_result(call, topics, fetched, at, random));
    }
}

/// Calls the source until no token is needed, or nobody waits for one.
async fn fetch(fetching: Fetching) {
    let store = &fetching.0;
    let clock = &store.machine.clock;
    let mut calls: Vec<Call> = Vec::new();
    let mut has_called = false;
    // Subscriptions that are begun together get into the same call.
    tokio::task::yield_now().await;
    loop {
        let Some(due) = store.state.lock().call_at() else {
            return;
        };
        if due <= clock.now() {
            if std::mem::replace(&mut has_called, true) && store.changed.receiver_count() == 0 {
                return;
            }
            if calls.len() == MAX_CALLS {
                drop(calls.remove(0));
            }
            calls.push(store.begin_call());
            continue;
        }
        tokio::select! { biased;
            result = first_result(&mut calls) => store.on_result(result),
            () = store.wake_task.notified() => {}
            () = clock.sleep_until(due) => {}
        }
    }
}

/// Removes the first call that returns. Cancel safe.
async fn first_result(calls: &mut Vec<Call>) -> (u64, Vec<TopicName>, Fetched) {
    if calls.is_empty() {
        return std::future::pending().await;
    }
    let (result, index, _) = select_all(calls.iter_mut()).await;
    drop(calls.remove(index));
    result
}
