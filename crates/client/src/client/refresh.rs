//! Fetches a new token on request. After a logout, this also ends the private subscriptions.

use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_host::within;
use fanfare_types::code::{Advice, Code};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;

use super::Client;
use crate::error::Error;
use crate::machine::FixedToken;
use crate::pattern_progress::PatternProgress;
use crate::server_error::{Ending, ServerError};
use crate::subscriber::{
    Event, PatternEvent, PatternSubscriber, Stopped, SubscribeOptions, Subscriber,
};
use crate::subscription::{Access, Scope};
use crate::tokens::{Source, Store};

/// How many subscriptions are checked at once after a logout. Each check needs a connection.
const CONCURRENT_CHECKS: usize = 16;

/// The subscriptions of a client that the application has not dropped.
#[derive(Default)]
pub(super) struct Subscriptions(Mutex<Vec<Weak<Access>>>);

impl Subscriptions {
    pub(super) fn add(&self, access: &Arc<Access>) {
        crate::tokens::register(&mut self.0.lock(), access);
    }

    /// Returns those that began before `login`, and that no earlier check has ended.
    fn before(&self, login: u64) -> Vec<Arc<Access>> {
        let all = self.0.lock();
        let live = all.iter().filter_map(Weak::upgrade);
        live.filter(|access| access.login < login && access.refused.why().is_none())
            .collect()
    }
}

/// No node is available to check a subscription.
struct Offline;

/// The anonymous subscriber that checks a subscription.
enum Check {
    Topic(Box<Subscriber>),
    Pattern(Box<PatternSubscriber>),
}

impl Check {
    /// Returns the error and the delay if the attempt has to be repeated.
    async fn attempt(&mut self) -> Result<Option<(Ending, Duration)>, Stopped> {
        match self {
            Self::Topic(subscriber) => {
                if let Event::Resuming { why, after } = subscriber.next().await? {
                    return Ok(Some((why, after)));
                }
            }
            Self::Pattern(subscriber) => {
                if let PatternEvent::Resuming { why, after } = subscriber.next().await? {
                    return Ok(Some((why, after)));
                }
            }
        }
        Ok(None)
    }
}

impl Client {
    /// Calls the token function now, for example after a login, a logout or a change of
    /// permissions.
    ///
    /// Returns once the connections use the new token, and fails if that takes longer than the
    /// client's [`timeout`](Self::timeout). A subscription that is not being read switches when it
    /// is next read. With a fixed token, this does nothing.
    ///
    /// After a logout, it also waits until a node has checked every subscription anonymously, so
    /// the private ones have ended before the next login. If the client is offline, the timeout
    /// passes, or a user logs in meanwhile, it succeeds without that check.
    pub async fn refresh_token(&self) -> Result<(), Error> {
        if self.0.tokens.is_fixed() {
            return self.0.closing.why().map_or(Ok(()), Err);
        }
        tokio::select! { biased;
            why = self.0.closing.closed() => Err(why),
            refreshed = self.refresh() => refreshed,
        }
    }

    async fn refresh(&self) -> Result<(), Error> {
        let (tokens, timeout) = (&self.0.tokens, self.0.settings.timeout);
        let clock = &*self.0.settings.machine.clock;
        let late = || {
            let error = ServerError::token_failed("no new token was in use in time");
            tokens.error().unwrap_or(Error::Refused(error.into()))
        };
        let deadline = clock.now().saturating_add(timeout);
        let token = within(clock, timeout, tokens.refresh()).await;
        let token = token.ok_or_else(late)?.map_err(Error::Refused)?;

        let left = deadline.saturating_sub(clock.now());
        if token.secret.is_some() || token.login == 0 {
            let applied = within(clock, left, tokens.applied(token.call)).await;
            return applied.ok_or_else(late)?.map_err(Error::Refused);
        }
        // The logout has already taken effect in this client, so it cannot fail any more.
        let checked =
            async { tokio::join!(tokens.applied(token.call), self.end_private(token.login)) };
        tokio::select! { biased;
            login = tokens.token(|token| token.secret.is_some()) => login.map(drop).map_err(Error::Refused),
            _ = within(clock, left, checked) => Ok(()),
        }
    }

    /// Ends the subscriptions of earlier users that an anonymous client may not read.
    async fn end_private(&self, login: u64) -> Result<(), Offline> {
        let check = |access: Arc<Access>| async move {
            if let Some(refusal) = self.anonymous_refusal(&access.scope).await? {
                access.refused.close(refusal);
            }
            Ok(())
        };
        let subscriptions = stream::iter(self.0.subscriptions.before(login)).map(Ok);
        subscriptions
            .try_for_each_concurrent(CONCURRENT_CHECKS, check)
            .await
    }

    /// Subscribes without a token, and returns the error if that is not allowed. This needs a
    /// connection of its own, because that of a subscription runs only while it is being read.
    async fn anonymous_refusal(&self, scope: &Scope) -> Result<Option<Error>, Offline> {
        let settings = &self.0.settings;
        let anonymous = Source::Tokens(Arc::new(FixedToken::default()));
        let tokens = Store::new(&settings.machine, anonymous, None);
        let connect = |topics| self.subscriber(SubscribeOptions::new(topics), tokens);
        let mut check = match scope {
            Scope::Topic(topic) => Check::Topic(Box::new(connect(vec![topic.clone()]))),
            Scope::Pattern(pattern) => Check::Pattern(Box::new(PatternSubscriber::wrap(
                connect(Vec::new()),
                pattern.clone(),
                PatternProgress::default(),
            ))),
        };
        // A cut may mean that only this transport is blocked, and each is tried at two addresses.
        let mut cuts_left = 2 * settings.transports.len();
        loop {
            match check.attempt().await {
                Ok(Some((Ending::Cut(_), _))) => {
                    cuts_left = cuts_left.checked_sub(1).ok_or(Offline)?
                }
                // Another address is tried at once.
                Ok(Some((_, after))) if after.is_zero() => {}
                Ok(Some(_)) => return Err(Offline),
                Err(Stopped::Told(error))
                    if error.is(Code::Forbidden) || error.advice() == Advice::Reauthenticate =>
                {
                    return Ok(Some(Error::Refused(error)));
                }
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }
}
