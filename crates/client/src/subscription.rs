//! A subscription: the items of one topic, each once and in order, over as many connections as it takes.

use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use futures_util::{Stream, StreamExt as _};
use tokio::sync::watch;

use crate::closing::Closing;
use crate::error::Error;
use crate::item::{Delivery, Item};
use crate::subscriber::{Event, Subscriber};
use crate::transport::Attached;

/// What a client tells all its subscriptions and visits.
#[derive(Clone)]
pub(crate) struct Word {
    pub(crate) closing: Closing,
    /// Connect now: it changes with each such wish.
    pub(crate) hurry: watch::Receiver<()>,
}

/// The items of a topic. Nothing is read ahead of the application, but what is on its way: while it does not ask,
/// messages wait at the nodes, as long as the topic keeps them. Dropping it ends it.
pub struct Subscription {
    subscriber: Subscriber,
    word: Word,
    topic: TopicName,
    /// When it was first answered.
    first_head: Position,
    head: Position,
    position: Position,
    /// Why nothing more comes.
    ended: Option<Error>,
}

impl Subscription {
    /// Waits until a node has answered: what is published from then on is delivered.
    pub(crate) async fn open(
        mut subscriber: Subscriber,
        mut word: Word,
        topic: TopicName,
    ) -> Result<Self, Error> {
        loop {
            match event(&mut subscriber, &mut word).await? {
                Event::Attached(Attached { from, head, .. }) => {
                    return Ok(Self {
                        subscriber,
                        word,
                        topic,
                        first_head: head,
                        head,
                        position: from.unwrap_or(head),
                        ended: None,
                    });
                }
                Event::TopicEnded(end) => return Err(end.into()),
                // No item comes before the answer.
                Event::Message(_) | Event::Gap(_) | Event::Resuming { .. } => {}
            }
        }
    }

    /// The next message or gap. It waits through every outage: an error says that nothing more will come, and
    /// why. Safe to cancel.
    pub async fn next(&mut self) -> Result<Item, Error> {
        if let Some(error) = &self.ended {
            return Err(error.clone());
        }
        loop {
            let item = match event(&mut self.subscriber, &mut self.word).await {
                Ok(Event::Message(received)) => {
                    Item::Message(Delivery::new(received, self.first_head))
                }
                Ok(Event::Gap(gap)) => Item::Gap(gap),
                Ok(Event::Attached(attached)) => {
                    self.head = attached.head;
                    continue;
                }
                Ok(Event::Resuming { why, after }) => {
                    tracing::debug!(topic = %self.topic, %why, ?after, "connecting again");
                    continue;
                }
                Ok(Event::TopicEnded(end)) => return self.end(end.into()),
                Err(error) => return self.end(error),
            };
            self.position = item.position();
            self.head = self.head.max(self.position);
            return Ok(item);
        }
    }

    fn end(&mut self, error: Error) -> Result<Item, Error> {
        self.ended = Some(error.clone());
        Err(error)
    }

    /// The topic.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// The topic's last message, as far as this subscription knows. With [`distance`](crate::distance) it tells how
    /// many messages somebody has not seen, without reading them.
    pub fn head(&self) -> Position {
        self.head
    }

    /// Where it stands: after the last item it handed out. Keep it with what you made of that item, and go on
    /// later with `Since::After`.
    pub fn position(&self) -> Position {
        self.position
    }

    /// The items as a stream, which ends after the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Item, Error>> + Send + Unpin + 'static {
        let next = |mut subscription: Self| async move {
            let item = subscription.next().await?;
            Ok(Some((item, subscription)))
        };
        futures_util::stream::try_unfold(self, next).boxed()
    }
}

/// The next event, or the end that the client wants. Safe to cancel.
async fn event(subscriber: &mut Subscriber, word: &mut Word) -> Result<Event, Error> {
    loop {
        tokio::select! { biased;
            why = word.closing.closed() => return Err(why),
            // Who drops the client keeps its subscriptions.
            Ok(()) = word.hurry.changed() => subscriber.hurry(),
            event = subscriber.next() => return Ok(event?),
        }
    }
}
