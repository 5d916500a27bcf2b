//! Sends small Raft calls of all local replicas to another node over one stream. Calls that are ready
//! at the same time share a message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_core::coalescing::Coalescing;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use crate::convert::raft::response_from_pb;
use crate::pb::peer as pb;
use crate::pb::peer::raft_client::RaftClient;
use crate::raft::{Batched, RaftError};

use super::batch_queue::{BatchQueue, BatchedResult, QueuedCall};
use super::failure::Failure;
use super::lane::Connection;
use super::remote::{RaftLane, Remote};

/// The maximum number of queued calls. Further ones fail as if they had been lost.
const MAX_QUEUED: usize = 2_048;
/// The maximum number of unanswered calls, including those that their callers have abandoned.
/// Further ones fail.
const MAX_PENDING: usize = 4_096;
/// The maximum number of calls per message. At 32 KiB each, they fit into `MAX_MESSAGE`.
const MAX_BATCH: usize = 512;
/// The maximum number of messages buffered for the connection.
const MAX_BUFFERED_MESSAGES: usize = 2;
/// The maximum number of yields to other tasks, so that their calls can join the batch.
const MAX_YIELDS: usize = 4;

impl Remote {
    /// Sends a call and waits for the response. Returns `None`, without sending it, if the
    /// other node does not support batched calls.
    pub(super) async fn batched(
        &self,
        kind: Batched,
        lane: RaftLane,
        call: pb::RaftCall,
    ) -> BatchedResult {
        let (BatchQueue(inner), _) = self.queue_of(kind, lane);
        if inner.unsupported.load(Ordering::Acquire) {
            return None;
        }
        let (answer, receiver) = oneshot::channel();
        if let Err(error) = self.enqueue(kind, lane, QueuedCall { call, answer }) {
            return Some(Err(error));
        }
        receiver.await.unwrap_or_else(|_| Some(Err(ended())))
    }

    /// Returns the queue for calls of `kind`, and how long its stream may be silent.
    fn queue_of(&self, kind: Batched, lane: RaftLane) -> (&BatchQueue, Duration) {
        let settings = &self.dialer.settings;
        match kind {
            Batched::Heartbeat if lane == RaftLane::Control => {
                (&self.lanes.heartbeats, settings.short_timeout)
            }
            Batched::Heartbeat => (&self.lanes.diverted_heartbeats, settings.short_timeout),
            Batched::Append => (&self.lanes.appends, settings.long_timeout),
        }
    }

    /// Queues a call for the task that owns the stream, and starts that task if necessary.
    fn enqueue(&self, kind: Batched, lane: RaftLane, waiting: QueuedCall) -> Result<(), RaftError> {
        let (BatchQueue(inner), timeout) = self.queue_of(kind, lane);
        let mut queue = inner.queue.lock();
        let waiting = match queue.as_ref().map(mpsc::Sender::try_reserve) {
            Some(Ok(permit)) => {
                permit.send(waiting);
                return Ok(());
            }
            Some(Err(mpsc::error::TrySendError::Full(()))) => return Err(too_many()),
            Some(Err(mpsc::error::TrySendError::Closed(()))) | None => waiting,
        };
        let (frames, messages) = mpsc::channel(MAX_BUFFERED_MESSAGES);
        let request = self.request(ReceiverStream::new(messages))?;
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        // This cannot fail, because the channel is new and empty.
        drop(sender.try_send(waiting));
        *queue = Some(sender);
        let task = Task {
            queue: receiver,
            frames,
            pending: BTreeMap::new(),
            number: 0,
            timeout,
        };
        // Do not capture `self`, which would keep the queue open.
        let (client, inner) = (self.raft(lane), Arc::downgrade(inner));
        self.dialer.tasks.without_panic_handler().spawn(async move {
            task.run(client, request, || {
                if let Some(inner) = inner.upgrade() {
                    inner.unsupported.store(true, Ordering::Release);
                }
            })
            .await;
        });
        Ok(())
    }
}

/// The state of the task that owns one stream.
struct Task {
    queue: mpsc::Receiver<QueuedCall>,
    frames: mpsc::Sender<pb::RaftCalls>,
    pending: BTreeMap<u64, oneshot::Sender<BatchedResult>>,
    number: u64,
    /// How long the other node may stay silent while a response is outstanding.
    timeout: Duration,
}

impl Task {
    /// Runs until the stream ends or all senders are gone, then fails the remaining calls.
    async fn run(
        mut self,
        mut client: RaftClient<Connection>,
        request: Request<ReceiverStream<pb::RaftCalls>>,
        mark_unsupported: impl FnOnce(),
    ) {
        let opening = tokio::time::timeout(self.timeout, client.heartbeats(request));
        let response: BatchedResult = match opening.await {
            Ok(Ok(opened)) => Some(Err(self.exchange(opened.into_inner()).await)),
            Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => {
                mark_unsupported();
                None
            }
            Ok(Err(status)) => Some(Err(Failure::from(status).into())),
            Err(_) => Some(Err(RaftError::Timeout)),
        };
        self.queue.close();
        while let Some(waiting) = self.queue.recv().await {
            respond(waiting.answer, response.clone());
        }
        for (_, waiting) in self.pending {
            respond(waiting, response.clone());
        }
    }

    /// Sends batches and delivers responses until the stream ends or all senders are gone. Returns
    /// the error for the remaining calls.
    async fn exchange(&mut self, mut responses: Streaming<pb::RaftAnswers>) -> RaftError {
        let frames = self.frames.clone();
        let mut next = Vec::with_capacity(MAX_BATCH);
        let mut coalescing = Coalescing::default();
        // A single timer checks for progress, and runs only while responses are outstanding.
        let mut timer = std::pin::pin!(tokio::time::sleep(self.timeout));
        let (mut timer_running, mut got_response) = (false, false);
        loop {
            if !timer_running && !self.pending.is_empty() {
                timer.set(tokio::time::sleep(self.timeout));
                (timer_running, got_response) = (true, false);
            }
            tokio::select! { biased;
                incoming = responses.message() => match incoming {
                    Ok(Some(message)) => {
                        got_response = true;
                        self.handle_responses(message);
                    }
                    Ok(None) => return ended(),
                    Err(status) => return Failure::from(status).into(),
                },
                () = &mut timer, if timer_running => {
                    if !got_response && !self.pending.is_empty() {
                        return RaftError::Timeout;
                    }
                    timer_running = false;
                }
                permit = frames.reserve(), if !next.is_empty() => {
                    let Ok(permit) = permit else { return ended() };
                    let calls = next.drain(..).filter_map(|waiting| self.register_call(waiting));
                    let calls = calls.collect();
                    permit.send(pb::RaftCalls { calls });
                }
                count = self.queue.recv_many(&mut next, MAX_BATCH), if next.is_empty() => {
                    if count == 0 {
                        return ended();
                    }
                    if coalescing.should_wait() {
                        self.gather(&mut next).await;
                    }
                    coalescing.record(next.len());
                }
            }
        }
    }

    /// Yields to other tasks that are about to send, and adds their calls to the batch.
    async fn gather(&mut self, next: &mut Vec<QueuedCall>) {
        for _ in 0..MAX_YIELDS {
            let known = next.len();
            tokio::task::yield_now().await;
            while next.len() < MAX_BATCH
                && let Ok(more) = self.queue.try_recv()
            {
                next.push(more);
            }
            if next.len() == known {
                return;
            }
        }
    }

    /// Assigns the call a number. Returns `None` if its caller has gone or too many are in flight.
    fn register_call(
        &mut self,
        QueuedCall { call, answer }: QueuedCall,
    ) -> Option<pb::raft_calls::Numbered> {
        if answer.is_closed() {
            return None;
        }
        if self.pending.len() >= MAX_PENDING {
            respond(answer, Some(Err(too_many())));
            return None;
        }
        self.number += 1;
        self.pending.insert(self.number, answer);
        Some(pb::raft_calls::Numbered {
            number: self.number,
            call: Some(call),
        })
    }

    fn handle_responses(&mut self, pb::RaftAnswers { answers }: pb::RaftAnswers) {
        for pb::raft_answers::Numbered { number, answer } in answers {
            // Each number is answered once. Ignore unknown and repeated ones.
            if let Some(waiting) = self.pending.remove(&number) {
                let answer = answer.unwrap_or(pb::RaftAnswer { result: None });
                respond(waiting, Some(response_from_pb(answer)));
            }
        }
    }
}

/// Delivers a response, unless the caller has gone.
fn respond(waiting: oneshot::Sender<BatchedResult>, response: BatchedResult) {
    drop(waiting.send(response));
}

fn ended() -> RaftError {
    RaftError::Unreachable("the stream of calls ended".to_owned())
}

fn too_many() -> RaftError {
    RaftError::Unreachable("too many calls are pending".to_owned())
}
