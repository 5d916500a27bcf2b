//! Publishing over gRPC: `rpc`'s public `Publisher` on top of this edge's publish streams.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_protocol::header;
use fanfare_protocol::json::draft;
use fanfare_protocol::secret::Secret;
use fanfare_rpc::public::{
    Caller, Publisher, STREAM_DRAFTS, StreamAnswer, StreamAnswers, StreamDraft,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::mpsc;

use crate::auth::Bearer;
use crate::client::Client;
use crate::publish::{PublishStream, Published};
use crate::publishers::Who;
use crate::state::EdgeState;

/// Drafts of one stream that are answered in a row before anything else is looked at.
const AT_ONCE: usize = 64;

/// The public service of this edge.
#[derive(Clone)]
pub(crate) struct GrpcPublisher {
    pub(crate) state: Arc<EdgeState>,
}

/// Who calls.
pub(crate) async fn bearer(state: &EdgeState, caller: &Caller) -> Result<Bearer, Refusal> {
    let credential = credential(caller)?;
    state.config.auth.await_key(credential.as_ref()).await;
    known(state, caller)
}

/// The same by the keys that are here now. While missing ones are fetched, the caller is told to come back.
pub(crate) fn known(state: &EdgeState, caller: &Caller) -> Result<Bearer, Refusal> {
    let credential = credential(caller)?;
    let rights = state.access.rights(credential.as_ref())?;
    let client = Client::of_call(caller);
    Ok(Bearer { rights, client })
}

fn credential(caller: &Caller) -> Result<Option<Secret>, Refusal> {
    let credential = caller.authorization.as_deref();
    let credential = credential.map(|raw| header::bearer(raw.as_bytes()));
    Ok(credential.transpose()?.flatten())
}

/// The answer to a call, counted if it is a refusal.
pub(crate) fn counted<T: Send + 'static>(
    state: &EdgeState,
    answer: impl Future<Output = Result<T, Refusal>> + Send + 'static,
) -> BoxFuture<'static, Result<T, Refusal>> {
    let metrics = state.deps.metrics.clone();
    let noted = move |why: &Refusal| metrics.refusals.note(why.code);
    answer.map(|answer| answer.inspect_err(noted)).boxed()
}

impl Publisher for GrpcPublisher {
    fn payload_limit(&self) -> u64 {
        self.state.publisher.payload_limit()
    }

    fn publish(
        &self,
        caller: Caller,
        mut draft: Draft,
        within: Duration,
    ) -> BoxFuture<'static, Result<Receipt, Refusal>> {
        let state = self.state.clone();
        let answer = async move {
            let bearer = bearer(&state, &caller).await.map_err(Refusal::as_publish)?;
            check_json(&mut draft)?;
            let stream = state.publisher.stream().of(Who::of(&bearer));
            stream.publish(&bearer.rights, draft, within).await
        };
        counted(&self.state, answer)
    }

    fn publish_stream(
        &self,
        caller: Caller,
        drafts: mpsc::Receiver<StreamDraft>,
    ) -> BoxFuture<'static, Result<StreamAnswers, Refusal>> {
        let state = self.state.clone();
        let opened = async move {
            let bearer = bearer(&state, &caller).await.map_err(Refusal::as_publish)?;
            let may = bearer.rights.check_publisher();
            may.map_err(Refusal::as_publish)?;
            let (answers, receiver) = mpsc::channel(STREAM_DRAFTS);
            let stream = state.publisher.stream().of(Who::of(&bearer));
            let tasks = state.deps.tracker.apart();
            let work = Streaming {
                state,
                stream,
                bearer,
                answers,
                heads: FuturesUnordered::new(),
                waiting: BTreeMap::new(),
            };
            tasks.spawn(work.run(drafts));
            Ok(receiver)
        };
        counted(&self.state, opened)
    }
}

/// The other endpoints check as they read.
fn check_json(draft: &mut Draft) -> Result<(), Refusal> {
    let checked = draft::check_json(&mut draft.content);
    checked.map_err(|refusal| refusal.field("payload").topic(draft.topic.clone()))
}

/// One publish stream: each topic's answers in its order, topics independently. Bounded by the
/// drafts that `rpc` leaves unanswered.
struct Streaming {
    state: Arc<EdgeState>,
    stream: PublishStream,
    bearer: Bearer,
    answers: mpsc::Sender<Result<StreamAnswer, Refusal>>,
    /// The oldest unanswered draft of each topic.
    heads: FuturesUnordered<BoxFuture<'static, (TopicName, StreamAnswer)>>,
    /// The younger ones of topics that have a head.
    waiting: BTreeMap<TopicName, VecDeque<(u64, Published)>>,
}

impl Streaming {
    async fn run(mut self, mut drafts: mpsc::Receiver<StreamDraft>) {
        let mut open = true;
        let state = self.state.clone();
        let rights = self.bearer.rights.clone();
        let mut over = std::pin::pin!(state.access.ended(&rights));
        while open || !self.heads.is_empty() {
            tokio::select! {
                biased;
                Some((topic, answer)) = self.heads.next() => {
                    self.tell(answer).await;
                    self.next_of(topic);
                }
                () = self.answers.closed() => return,
                // What was placed is answered first.
                refusal = &mut over, if self.heads.is_empty() => {
                    self.answers.send(Err(refusal)).await.ok();
                    return;
                }
                draft = drafts.recv(), if open => match draft {
                    Some(draft) => self.submit_all(draft, &mut drafts).await,
                    None => open = false,
                },
            }
        }
    }

    /// A client that has gone is noticed by who runs this.
    async fn tell(&mut self, answer: StreamAnswer) {
        if let Err(why) = &answer.result {
            self.state.deps.metrics.refusals.note(why.code);
        }
        self.answers.send(Ok(answer)).await.ok();
    }

    /// This draft, and those behind it that are there already, as long as each has its answer at once.
    async fn submit_all(&mut self, first: StreamDraft, drafts: &mut mpsc::Receiver<StreamDraft>) {
        let mut next = Some(first);
        for _ in 0..AT_ONCE {
            let Some(draft) = next else { return };
            if !self.submit(draft).await {
                return;
            }
            next = drafts.try_recv().ok();
        }
        if let Some(last) = next {
            self.submit(last).await;
        }
    }

    /// True if it has its answer.
    async fn submit(&mut self, draft: StreamDraft) -> bool {
        let StreamDraft {
            seq,
            mut draft,
            within,
            in_order,
        } = draft;
        let topic = draft.topic.clone();
        let mut published = match check_json(&mut draft) {
            Ok(()) => match self.stream.turn(&draft, in_order).await {
                Ok(room) => {
                    let rights = &self.bearer.rights;
                    self.stream.follow(rights, room, draft, within, in_order)
                }
                Err(refusal) => Published::refused(refusal),
            },
            Err(refusal) => Published::refused(refusal),
        };
        if let Some(younger) = self.waiting.get_mut(&topic) {
            younger.push_back((seq, published));
            return false;
        }
        if let Some(result) = published.known() {
            self.tell(StreamAnswer { seq, result }).await;
            return true;
        }
        self.waiting.insert(topic.clone(), VecDeque::new());
        self.head(topic, seq, published);
        false
    }

    fn next_of(&mut self, topic: TopicName) {
        match self.waiting.get_mut(&topic).and_then(VecDeque::pop_front) {
            Some((seq, published)) => self.head(topic, seq, published),
            None => drop(self.waiting.remove(&topic)),
        }
    }

    fn head(&self, topic: TopicName, seq: u64, published: Published) {
        let answer = async move {
            let result = published.await;
            (topic, StreamAnswer { seq, result })
        };
        self.heads.push(answer.boxed());
    }
}

#[cfg(test)]
mod tests;
