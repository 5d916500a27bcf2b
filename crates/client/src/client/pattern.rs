//! The method of [`Client`] that subscribes to a pattern.

use std::fmt;
use std::time::SystemTime;

use fanfare_types::gap::Since;
use fanfare_types::name::TopicPattern;
use fanfare_types::seek::StartAt;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::Client;
use crate::error::Error;
use crate::pattern_progress::PatternProgress;
use crate::pattern_subscription::PatternSubscription;
use crate::progress::wall_ms;
use crate::subscriber::{PatternSubscriber, SubscribeOptions};
use crate::subscription::Scope;

const SYNTAX: &str =
    "a pattern is a topic in which `*` replaces a whole segment, or `>` the last one";

impl Client {
    /// Subscribes to all durable topics that match a pattern such as `orders.>`, including those
    /// that are created later. Awaiting the result waits until a node has confirmed the
    /// subscription. It has its own connection, so it may overlap with other subscriptions.
    pub fn subscribe_pattern(&self, pattern: impl fmt::Display) -> SubscribePattern {
        SubscribePattern {
            client: self.clone(),
            pattern: pattern
                .to_string()
                .parse()
                .map_err(|_| Error::invalid("topic", SYNTAX)),
            progress: PatternProgress::default(),
            from: Since::Latest.into(),
        }
    }
}

/// A builder for a wildcard subscription, returned by [`Client::subscribe_pattern`]. Await it to
/// subscribe.
#[must_use = "a subscription begins when this is awaited"]
pub struct SubscribePattern {
    client: Client,
    pattern: Result<TopicPattern, Error>,
    progress: PatternProgress,
    from: StartAt,
}

impl SubscribePattern {
    /// Resumes after the [progress](PatternSubscription::progress) of an earlier subscription to
    /// the same pattern. By default, a subscription starts at the next message.
    pub fn after(mut self, progress: PatternProgress) -> Self {
        self.progress = progress;
        self
    }

    /// Sets where the subscription starts if it has no progress: at the next message, at the oldest
    /// retained ones, or at [`Since::FIRST`], which also reports the trimmed ones as gaps.
    pub fn since(mut self, since: Since) -> Self {
        self.from = since.into();
        self
    }

    /// Like [`since`](Self::since), for the messages of this time or later. Gaps stand for those that
    /// may no longer be retained.
    pub fn since_time(mut self, time: SystemTime) -> Self {
        self.from = StartAt::Time(wall_ms(time));
        self
    }
}

impl IntoFuture for SubscribePattern {
    type Output = Result<PatternSubscription, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let (client, pattern) = (self.client, self.pattern?);
            let connection =
                client.subscriber(SubscribeOptions::new(Vec::new()), client.0.tokens.clone());
            let mut subscriber =
                PatternSubscriber::wrap(connection, pattern.clone(), self.progress);
            subscriber.start_at(self.from)?;
            let open = |signals, access| PatternSubscription::open(subscriber, signals, access);
            client
                .open_subscription(Scope::Pattern(pattern), open)
                .await
        }
        .boxed()
    }
}
