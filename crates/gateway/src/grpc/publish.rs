//! `fanfare.v1.Publisher`: single publishes and publish streams.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_edge::Edge;
use fanfare_edge::admission::checkpoint;
use fanfare_edge::auth::Principal;
use fanfare_edge::publish::{PublishStream, Published, Reservation};
use fanfare_protocol::json::draft;
use fanfare_rpc::public::{
    Caller, MAX_STREAM_DRAFTS, Publisher, Reply, StreamDraft, StreamReplies, StreamReply,
};
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::mpsc;

use super::GrpcApi;

/// The number of messages with an immediate result that are handled in a row, before the stream
/// checks for other events.
const MAX_IN_A_ROW: usize = 64;

impl Publisher for GrpcApi {
    fn payload_limit(&self, topic: &TopicName, size: u64) -> u64 {
        self.edge.publisher().payload_limit_for(topic, size)
    }

    fn publish(&self, caller: Caller, mut draft: Draft, timeout: Duration) -> Reply<Receipt> {
        self.reply(|api| async move {
            let principal = api.authenticate(&caller).await;
            let principal = principal.map_err(Refusal::as_publish)?;
            check_json(&mut draft)?;
            api.edge.publish(&principal, draft, timeout).await
        })
    }

    fn feature_level(&self, caller: Caller) -> Reply<u32> {
        self.reply(|api| async move {
            api.authenticate(&caller).await?.rights.check_publisher()?;
            api.edge.feature_level()
        })
    }

    fn publish_stream(
        &self,
        caller: Caller,
        drafts: mpsc::Receiver<StreamDraft>,
    ) -> Reply<StreamReplies> {
        self.reply(|api| async move {
            let principal = api.authenticate(&caller).await;
            let principal = principal.map_err(Refusal::as_publish)?;
            let allowed = principal.rights.check_publisher();
            allowed.map_err(Refusal::as_publish)?;
            let (responses, receiver) = mpsc::channel(MAX_STREAM_DRAFTS);
            let tasks = api.edge.deps().tracker.without_panic_handler();
            let admission = api.edge.deps().admission.clone();
            let work = Streaming {
                stream: Arc::new(api.edge.publish_stream(&principal)),
                edge: api.edge,
                principal,
                responses,
                heads: FuturesUnordered::new(),
                waiting: HashMap::new(),
            };
            tasks.spawn(admission.task(work.run(drafts)));
            Ok(receiver)
        })
    }
}

/// Validates a JSON payload. The other protocols do this while they parse.
fn check_json(draft: &mut Draft) -> Result<(), Refusal> {
    let checked = draft::check_json(&mut draft.content);
    checked.map_err(|refusal| refusal.field("payload").topic(draft.topic.clone()))
}

/// One publish stream. Results are in order within each topic, and topics do not wait for each
/// other. `rpc` limits the number of messages in flight.
struct Streaming {
    edge: Edge,
    stream: Arc<PublishStream>,
    principal: Principal,
    responses: mpsc::Sender<Result<StreamReply, Refusal>>,
    /// The oldest pending message of each topic.
    heads: FuturesUnordered<Head>,
    /// The later messages of those topics.
    waiting: HashMap<TopicName, VecDeque<Head>>,
}

/// A pending message, which resolves to its topic and its response.
struct Head {
    topic: TopicName,
    seq: u64,
    published: Published,
}

impl Future for Head {
    type Output = (TopicName, StreamReply);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let (seq, result) = (self.seq, ready!(self.published.poll_unpin(cx)));
        Poll::Ready((self.topic.clone(), StreamReply { seq, result }))
    }
}

impl Streaming {
    async fn run(mut self, mut drafts: mpsc::Receiver<StreamDraft>) {
        let mut open = true;
        let edge = self.edge.clone();
        let rights = self.principal.rights.clone();
        let mut over = pin!(edge.access().ended(&rights));
        while open || !self.heads.is_empty() {
            tokio::select! {
                biased;
                Some((topic, response)) = self.heads.next() => {
                    self.send(response).await;
                    self.next_of(topic);
                }
                () = self.responses.closed() => return,
                // Pending results are sent before the stream ends.
                refusal = &mut over, if self.heads.is_empty() => {
                    self.responses.send(Err(refusal)).await.ok();
                    return;
                }
                draft = drafts.recv(), if open => match draft {
                    Some(draft) => self.submit_all(draft, &mut drafts).await,
                    None => open = false,
                },
            }
        }
    }

    /// Sends a result. [`run`](Self::run) detects a client that is gone.
    async fn send(&mut self, response: StreamReply) {
        if let Err(why) = &response.result {
            self.edge.deps().metrics.refusals.note(why.wire_code());
        }
        self.responses.send(Ok(response)).await.ok();
    }

    /// Submits a message, and then those that are already queued for as long as each has an
    /// immediate result.
    async fn submit_all(&mut self, first: StreamDraft, drafts: &mut mpsc::Receiver<StreamDraft>) {
        let mut next = Some(first);
        for _ in 0..MAX_IN_A_ROW {
            let Some(draft) = next else { return };
            self.stream.set_backlog(drafts.len(), None);
            if !self.submit(draft).await {
                return;
            }
            next = drafts.try_recv().ok();
        }
        if let Some(last) = next {
            self.submit(last).await;
        }
    }

    /// Returns true if the message's result has been sent.
    async fn submit(&mut self, draft: StreamDraft) -> bool {
        let StreamDraft {
            seq,
            mut draft,
            within,
            in_order,
        } = draft;
        let topic = draft.topic.clone();
        self.stream.extend_wait(within);
        let published = match check_json(&mut draft) {
            Ok(()) => match self.reserve(&draft, in_order).await {
                Ok(room) => {
                    let rights = &self.principal.rights;
                    self.stream.submit(rights, room, draft, within, in_order)
                }
                Err(refusal) => Published::refused(refusal),
            },
            Err(refusal) => {
                checkpoint().await;
                Published::refused(refusal)
            }
        };
        let mut head = Head {
            topic,
            seq,
            published,
        };
        match self.waiting.entry(head.topic.clone()) {
            Entry::Occupied(younger) => younger.into_mut().push_back(head),
            Entry::Vacant(first) => {
                if let Some(result) = head.published.known() {
                    self.send(StreamReply { seq, result }).await;
                    return true;
                }
                first.insert(VecDeque::new());
                self.heads.push(head);
            }
        }
        false
    }

    /// Waits until a message is admitted, and meanwhile sends the results of earlier ones.
    async fn reserve(&mut self, draft: &Draft, in_order: bool) -> Result<Reservation, Refusal> {
        let stream = Arc::clone(&self.stream);
        let mut reserving = pin!(stream.reserve_next(draft, in_order));
        loop {
            tokio::select! {
                biased;
                room = &mut reserving => return room,
                Some((topic, response)) = self.heads.next() => {
                    self.send(response).await;
                    self.next_of(topic);
                }
            }
        }
    }

    fn next_of(&mut self, topic: TopicName) {
        if let Entry::Occupied(mut younger) = self.waiting.entry(topic) {
            match younger.get_mut().pop_front() {
                Some(head) => self.heads.push(head),
                None => drop(younger.remove()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
