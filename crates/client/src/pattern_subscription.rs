//! A subscription to all topics that match a pattern.

use std::sync::Arc;

use fanfare_types::name::TopicPattern;
use futures_util::{Stream, StreamExt as _};

use crate::error::Error;
use crate::item::PatternItem;
use crate::pattern_progress::PatternProgress;
use crate::subscriber::{PatternEvent, PatternSubscriber};
use crate::subscription::{Access, ClientSignals};

/// A wildcard subscription. It delivers each message once and in its topic's order, across
/// reconnects. Like a [`Subscription`](crate::Subscription), it does not read ahead, and dropping
/// it unsubscribes.
pub struct PatternSubscription {
    subscriber: PatternSubscriber,
    signals: ClientSignals,
    access: Arc<Access>,
    /// `None` until a node has confirmed the subscription.
    leaves_out: Option<Vec<TopicPattern>>,
    /// The error that ended the subscription.
    ended: Option<Error>,
}

impl PatternSubscription {
    /// Waits until a node has confirmed the subscription. No item arrives before that.
    pub(crate) async fn open(
        subscriber: PatternSubscriber,
        signals: ClientSignals,
        access: Arc<Access>,
    ) -> Result<Self, Error> {
        let mut subscription = Self {
            subscriber,
            signals,
            access,
            leaves_out: None,
            ended: None,
        };
        while subscription.leaves_out.is_none() {
            subscription.step().await?;
        }
        Ok(subscription)
    }

    /// Returns the next message or gap. It waits through outages, so an error is final. Cancel
    /// safe.
    pub async fn next(&mut self) -> Result<PatternItem, Error> {
        loop {
            if let Some(error) = &self.ended {
                return Err(error.clone());
            }
            match self.step().await {
                Ok(Some(item)) => return Ok(item),
                Ok(None) => {}
                Err(error) => self.ended = Some(error),
            }
        }
    }

    async fn step(&mut self) -> Result<Option<PatternItem>, Error> {
        let event = tokio::select! { biased;
            signal = self.signals.next(&self.access) => {
                signal?;
                self.subscriber.retry_now();
                return Ok(None);
            }
            event = self.subscriber.next() => event?,
        };
        match event {
            PatternEvent::Item(item) => {
                self.subscriber.processed();
                let is_keepalive = matches!(&item, PatternItem::Message(one) if one.is_keepalive());
                return Ok((!is_keepalive).then_some(item));
            }
            PatternEvent::Attached { leaves_out, .. } => self.leaves_out = Some(leaves_out),
            PatternEvent::Resuming { why, after } => {
                tracing::debug!(%why, ?after, "connecting again")
            }
            PatternEvent::Advanced { .. } => {}
        }
        Ok(None)
    }

    /// Returns the progress after the last item returned. Save it together with the result of
    /// processing that item, and [resume](crate::SubscribePattern::after) from it later.
    pub fn progress(&self) -> &PatternProgress {
        self.subscriber.progress()
    }

    /// Returns the rules that make matching topics ephemeral. Such topics are not delivered.
    pub fn leaves_out(&self) -> &[TopicPattern] {
        self.leaves_out.as_deref().unwrap_or_default()
    }

    /// Converts the subscription into a stream, which ends after the first error.
    pub fn into_stream(
        self,
    ) -> impl Stream<Item = Result<PatternItem, Error>> + Send + Unpin + 'static {
        let next = |mut this: Self| async move { Ok(Some((this.next().await?, this))) };
        futures_util::stream::try_unfold(self, next).boxed()
    }
}
