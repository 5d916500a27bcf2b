//! Serves batched Raft calls. Each is handled by its replica, and responses that are ready at
//! the same time share a message. No response waits for another.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::id::NodeId;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::mpsc;
use tonic::metadata::MetadataMap;
use tonic::{Status, Streaming};

use crate::convert::raft::response_to_pb;
use crate::convert::required;
use crate::identity::{Check, Local};
use crate::pb::peer as pb;
use crate::raft::{RaftError, RaftHandler, RaftRoute};

/// The maximum number of response messages buffered for the connection.
pub(super) const MAX_BUFFERED_MESSAGES: usize = 2;
/// The maximum number of calls in progress plus unsent responses. At the limit, reading
/// pauses.
const MAX_IN_PROGRESS: usize = 4_096;
/// The maximum number of yields to other tasks, so that their responses can join the batch.
const MAX_YIELDS: usize = 4;

type Completed = (u64, RaftRoute, Result<Bytes, RaftError>);

/// The identity header of a stream. It is checked for every message, because the view may change
/// while the stream is open.
pub(super) struct Caller {
    pub(super) local: Local,
    pub(super) metadata: MetadataMap,
}

impl Caller {
    pub(super) fn check(&self) -> Result<NodeId, Box<Status>> {
        self.local.check(&self.metadata, Check::Raft)
    }
}

/// The call stream from one node.
pub(super) struct BatchStream {
    service: Arc<dyn RaftHandler>,
    caller: Caller,
    in_progress: FuturesUnordered<BoxFuture<'static, Completed>>,
    /// The routes with a call in progress. A second one is refused, so each replica gets its
    /// calls in order, and a stalled replica occupies only one slot.
    busy: BTreeSet<RaftRoute>,
    ready: Vec<pb::raft_answers::Numbered>,
}

impl BatchStream {
    pub(super) fn new(service: Arc<dyn RaftHandler>, caller: Caller) -> Self {
        Self {
            service,
            caller,
            in_progress: FuturesUnordered::new(),
            busy: BTreeSet::new(),
            ready: Vec::new(),
        }
    }

    /// Serves the stream until the caller disconnects or is refused, or the endpoint closes.
    pub(super) async fn serve(
        mut self,
        mut incoming: Streaming<pb::RaftCalls>,
        answers: mpsc::Sender<Result<pb::RaftAnswers, Status>>,
        closed: impl Future<Output = ()>,
    ) {
        let mut closed = std::pin::pin!(closed);
        loop {
            tokio::select! { biased;
                () = &mut closed => return,
                permit = answers.reserve(), if !self.ready.is_empty() => {
                    let Ok(permit) = permit else { return };
                    let answers = std::mem::take(&mut self.ready);
                    permit.send(Ok(pb::RaftAnswers { answers }));
                }
                Some(completed) = self.in_progress.next() => {
                    self.on_completed(completed);
                    self.gather().await;
                }
                calls = incoming.message(), if self.in_progress.len() + self.ready.len() < MAX_IN_PROGRESS => {
                    // A connection error ends the stream.
                    let Ok(Some(calls)) = calls else { return };
                    match self.caller.check() {
                        Ok(sender) => self.take(sender, calls),
                        // A failed send only means that the caller is gone.
                        Err(refused) => return drop(answers.send(Err(*refused)).await),
                    }
                }
                () = answers.closed() => return,
            }
        }
    }

    fn take(&mut self, sender: NodeId, pb::RaftCalls { calls }: pb::RaftCalls) {
        for pb::raft_calls::Numbered { number, call } in calls {
            let call = required(call, "call").and_then(TryInto::try_into);
            let (route, body) = match call {
                Ok(call) => call,
                Err(bad) => {
                    self.respond(number, Err(RaftError::Failed(bad.to_string())));
                    continue;
                }
            };
            if !self.busy.insert(route) {
                let text = "the previous call is still pending";
                self.respond(number, Err(RaftError::Failed(text.to_owned())));
                continue;
            }
            let served = self.service.serve(sender, route, body);
            self.in_progress.push(
                served
                    .map(move |response| (number, route, response))
                    .boxed(),
            );
        }
    }

    /// Collects the finished responses, and yields to tasks that are about to finish.
    async fn gather(&mut self) {
        self.take_completed();
        for _ in 0..MAX_YIELDS {
            if self.in_progress.is_empty() {
                return;
            }
            let known = self.ready.len();
            tokio::task::yield_now().await;
            self.take_completed();
            if self.ready.len() == known {
                return;
            }
        }
    }

    fn take_completed(&mut self) {
        while let Some(Some(completed)) = self.in_progress.next().now_or_never() {
            self.on_completed(completed);
        }
    }

    fn on_completed(&mut self, (number, route, response): Completed) {
        self.busy.remove(&route);
        self.respond(number, response);
    }

    fn respond(&mut self, number: u64, response: Result<Bytes, RaftError>) {
        self.ready.push(pb::raft_answers::Numbered {
            number,
            answer: Some(response_to_pb(response)),
        });
    }
}
