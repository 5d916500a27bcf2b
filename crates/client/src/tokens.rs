//! The token that all connections of a client share: where it comes from (`Source`), when a new one
//! is fetched and when the client gives up (`state`), and the task that calls the source (`store`).

mod claims;
mod state;
mod store;
mod topics;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use fanfare_protocol::secret::Secret;
use fanfare_types::name::TopicName;
use futures_util::future::{BoxFuture, FutureExt as _};

use crate::machine::{Tokens, bearer};
use crate::panics::caught;
use crate::token_request::TokenRequest;

pub(crate) use store::{Interest, Store, Usage, register};
pub(crate) use topics::Need;

/// The prefix of API keys. A node accepts them only in headers.
const API_KEY: &str = "ffk_";

/// The result of one call of a source: a token, no token, or an error message.
type Fetched = Result<Option<Secret>, String>;

/// Where tokens come from.
#[derive(Clone)]
pub(crate) enum Source {
    Tokens(Arc<dyn Tokens>),
    Function(Arc<dyn Fn(TokenRequest) -> BoxFuture<'static, Fetched> + Send + Sync>),
}

impl Source {
    pub(crate) fn function<R, T, E>(
        fetch: impl Fn(TokenRequest) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Result<T, E>> + Send + 'static,
        T: Into<Option<String>>,
        E: Display,
    {
        let convert = |result: Result<T, E>| match result {
            Ok(token) => Ok(token.into().map(Secret::new)),
            Err(why) => Err(why.to_string()),
        };
        Self::Function(Arc::new(move |request| fetch(request).map(convert).boxed()))
    }

    /// See [`Tokens::retry_limit`].
    fn retry_limit(&self) -> Option<Duration> {
        match self {
            Self::Tokens(tokens) => tokens.retry_limit(),
            Self::Function(_) => None,
        }
    }

    /// Calls the source once. A panic is an error like any other.
    async fn call(self, request: TokenRequest, last: Option<Secret>) -> Fetched {
        let called = async move {
            match self {
                Self::Tokens(tokens) => Ok(tokens.for_request(&request, last.as_ref()).await),
                Self::Function(fetch) => fetch(request).await,
            }
        };
        caught(called).await?
    }
}

/// The result of one successful call of the source.
#[derive(Debug)]
pub(crate) struct Token {
    /// `None` for an anonymous client.
    pub(crate) secret: Option<Secret>,
    /// Increases whenever connections must send the token again. It stays the same if a call
    /// returns the token in use.
    pub(crate) serial: u64,
    /// The number of the call, from 1.
    pub(crate) call: u64,
    /// The number of logouts before this token.
    pub(crate) login: u64,
    /// The topics that the call named.
    topics: BTreeSet<TopicName>,
}

impl Token {
    /// Returns the value of the `authorization` header.
    pub(crate) fn header(&self) -> Option<String> {
        self.secret.as_ref().map(bearer)
    }

    /// Returns whether an open WebSocket can change from `old` to this token with a `refresh`
    /// frame.
    pub(crate) fn can_refresh(&self, old: &Self) -> bool {
        let is_jwt = |token: &Self| {
            let secret = token.secret.as_ref();
            secret.is_some_and(|secret| !secret.expose().starts_with(API_KEY))
        };
        self.login == old.login && is_jwt(self) && is_jwt(old)
    }
}

#[cfg(test)]
mod tests;
