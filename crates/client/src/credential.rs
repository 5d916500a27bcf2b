//! The token of one subscriber, publisher, visit or request: which one its connection uses, how an
//! open connection changes to the next one, and what a refusal means for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_host::Clock;
use fanfare_protocol::json::client_frame::ClientFrame;
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_types::code::{Advice, Code};

use crate::server_error::{Ending, ServerError, Status};
use crate::tokens::{Interest, Store, Token, Usage};

/// The ids of `refresh` frames are above this, and those of all other frames are below.
const REFRESH_IDS: u64 = 1 << 52;
/// A `refresh` that a node could not check yet is sent again after this time.
const REFRESH_AGAIN: Duration = Duration::from_secs(1);

/// A node's response to `refresh`: the new token's remaining lifetime in milliseconds, or why the
/// old one stays in use.
pub(crate) type Refreshed = Result<Option<u64>, Box<ServerError>>;

/// Recognizes the response to a `refresh`.
pub(crate) fn refreshed(frame: &ServerFrame) -> Option<Refreshed> {
    if let ServerFrame::Error { id, problem } = frame
        && id.is_some_and(|id| id > REFRESH_IDS)
    {
        return Some(Err(ServerError::new(problem.clone(), Status::None).into()));
    }
    let ServerFrame::Refreshed(refreshed) = frame else {
        return None;
    };
    Some(Ok(refreshed.expires_in_ms))
}

/// How an open connection changes to a newer token.
pub(crate) enum Switch {
    /// It is the same token, from a later call.
    Nothing,
    /// This frame must be sent.
    Refresh(Box<ClientFrame<String>>),
    Reconnect,
}

/// What the end of a connection or request has to do with its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The token was refused. Try again with the next one.
    Token,
    /// The token does not grant a topic: see [`Credential::may_retry`].
    Denied,
    Other,
}

/// Marks a connection as being read until it is dropped.
pub(crate) struct Reading(Arc<Usage>);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.is_read.store(false, Ordering::SeqCst);
    }
}

/// The token state of one connection.
pub(crate) struct Credential {
    pub(crate) store: Arc<Store>,
    clock: Arc<dyn Clock>,
    usage: Arc<Usage>,
    /// The token of the current or last connection, and whether a node has accepted it there.
    used: Option<Arc<Token>>,
    accepted: bool,
    /// The token of a `refresh` that has no response yet.
    offered: Option<Arc<Token>>,
    /// When the next `refresh` may be sent, if the last one failed.
    offer_at: Option<Duration>,
    offers: u64,
}

impl Credential {
    pub(crate) fn new(store: Arc<Store>, clock: Arc<dyn Clock>) -> Self {
        Self {
            usage: store.usage(),
            store,
            clock,
            used: None,
            accepted: false,
            offered: None,
            offer_at: None,
            offers: 0,
        }
    }

    pub(crate) fn reading(&self) -> Reading {
        self.usage.is_read.store(true, Ordering::SeqCst);
        Reading(self.usage.clone())
    }

    /// Returns the number of the call that returned the token in use.
    pub(crate) fn call(&self) -> u64 {
        self.used.as_ref().map_or(0, |token| token.call)
    }

    /// Returns whether a user has logged out between the token in use and this one.
    fn is_logout(&self, token: &Token) -> bool {
        let used = self.used.as_ref();
        used.is_some_and(|used| used.login != token.login)
    }

    /// Returns whether a user has logged out since the token in use was fetched.
    pub(crate) fn has_logged_out(&self) -> bool {
        let used = self.used.as_ref().filter(|_| !self.store.is_fixed());
        used.is_some_and(|used| used.login != self.store.login())
    }

    /// Records that a connection or request begins with this token.
    pub(crate) fn on_connect(&mut self, token: Arc<Token>) {
        self.usage.serial.store(token.serial, Ordering::SeqCst);
        self.used = Some(token);
        (self.accepted, self.offered, self.offer_at) = (false, None, None);
    }

    /// Records that the connection has ended.
    pub(crate) fn on_disconnect(&mut self) {
        self.usage.serial.store(0, Ordering::SeqCst);
        (self.offered, self.offer_at) = (None, None);
    }

    /// Records a response that shows that the token is valid.
    pub(crate) fn on_accepted(&mut self) {
        if let Some(token) = &self.used
            && !std::mem::replace(&mut self.accepted, true)
        {
            self.store.on_accepted(token);
        }
    }

    /// Records that a node accepted the token, and when it expires.
    pub(crate) fn on_welcome(&mut self, expires_in_ms: Option<u64>) {
        self.on_accepted();
        if let (Some(token), Some(left)) = (&self.used, expires_in_ms) {
            self.store.on_expiry(token, Duration::from_millis(left));
        }
    }

    /// Returns whether a `refresh` has no response.
    pub(crate) fn is_refreshing(&self) -> bool {
        self.offered.is_some()
    }

    /// Returns whether the open connection should change to this token now.
    fn is_due(&self, token: &Token) -> bool {
        let is_free = || self.offered.is_none() && self.offer_at.is_none();
        token.call > self.call() && (is_free() || self.is_logout(token))
    }

    /// Returns the token that the open connection should change to now, if there is one.
    pub(crate) fn newer(&mut self) -> Result<Option<Arc<Token>>, Box<ServerError>> {
        if self.store.is_fixed() {
            return Ok(None);
        }
        self.offer_at.take_if(|at| *at <= self.clock.now());
        let current = self.store.current()?;
        if let Some(token) = &current {
            self.usage.noticed.store(token.serial, Ordering::SeqCst);
        }
        Ok(current.filter(|token| self.is_due(token)))
    }

    /// Waits until [`newer`](Self::newer) may have something to return. Cancel safe.
    pub(crate) async fn changed(&self) {
        if self.store.is_fixed() {
            return std::future::pending().await;
        }
        tokio::select! { biased;
            _ = self.store.token(|token| self.is_due(token)) => {}
            () = crate::machine::sleep(&*self.clock, self.offer_at) => {}
        }
    }

    /// Changes to a newer token. Only a WebSocket can do that without a new connection.
    pub(crate) fn switch(&mut self, token: Arc<Token>, is_socket: bool) -> Switch {
        let Some(used) = &self.used else {
            return Switch::Reconnect;
        };
        if used.serial == token.serial {
            self.used = Some(token);
            return Switch::Nothing;
        }
        match &token.secret {
            Some(secret) if is_socket && token.can_refresh(used) => {
                self.offers += 1;
                let frame = ClientFrame::Refresh {
                    id: REFRESH_IDS + self.offers,
                    token: secret.clone(),
                };
                self.offered = Some(token);
                Switch::Refresh(Box::new(frame))
            }
            Some(_) | None => Switch::Reconnect,
        }
    }

    pub(crate) fn on_refreshed(&mut self, response: Refreshed) {
        let Some(token) = self.offered.take() else {
            return;
        };
        match response {
            Ok(expires_in_ms) => {
                self.on_connect(token);
                self.on_welcome(expires_in_ms);
            }
            Err(error) if matches!(error.advice(), Advice::Reauthenticate | Advice::GiveUp) => {
                self.store.on_refused(&token, &error, false);
            }
            Err(error) => {
                let after = error.retry_after().max(REFRESH_AGAIN);
                self.offer_at = Some(self.clock.now().saturating_add(after));
            }
        }
    }

    /// Classifies an error, and reports a refused token to the store.
    pub(crate) fn on_error(&mut self, ending: &Ending) -> Cause {
        let Some(token) = self.used.clone() else {
            return Cause::Other;
        };
        let Ending::Told(error) = ending else {
            self.store.on_no_response(&token);
            return Cause::Other;
        };
        let wants_token = error.advice() == Advice::Reauthenticate;
        if error.is(Code::Forbidden) || (wants_token && token.secret.is_none()) {
            self.on_accepted();
            return Cause::Denied;
        }
        if wants_token && !self.store.is_fixed() {
            self.store.on_refused(&token, error, true);
            return Cause::Token;
        }
        Cause::Other
    }

    /// Returns, after [`Cause::Denied`], whether a newer token may grant the topic. If so, one is
    /// being fetched, and its `call` will be above [`call`](Self::call).
    pub(crate) fn may_retry(&self, interest: &Interest) -> bool {
        // A node ends topics for a new token before it confirms the `refresh`.
        let token = self.offered.as_ref().or(self.used.as_ref());
        token.is_some_and(|token| interest.on_denied(token))
    }
}
