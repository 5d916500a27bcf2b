//! The `fanfare.v1.Publisher` service.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::message::{Draft, Meta};
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_host::{ClientTasks, TaskOrigin};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming};

use crate::convert::message::{draft, next_draft};
use crate::convert::refusal::rpc_status;
use crate::convert::{Malformed, required};
use crate::pb::v1 as pb;
use crate::pb::v1::publisher_server::Publisher as Service;
use crate::public::{Publisher, StreamDraft, StreamReplies, StreamReply};

use super::call::{CallContext, Rpc, deadline, refused};
use super::window::{DraftResult, Window};

/// The timeout for a streamed draft that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_TIMEOUT_MS: u32 = 30_000;
/// A client that reads no response for this long is disconnected, like a stalled session (C25).
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The capacity of the draft and response queues, in addition to what the window counts.
const QUEUE: usize = 64;

pub(super) struct PublisherService {
    pub(super) service: Arc<dyn Publisher>,
    pub(super) calls: CallContext,
    pub(super) tasks: TaskTracker,
    pub(super) clients: ClientTasks,
}

#[tonic::async_trait]
impl Service for PublisherService {
    async fn publish(&self, request: Request<pb::PublishRequest>) -> Rpc<pb::PublishResponse> {
        let within = deadline(request.metadata());
        let read = |pb::PublishRequest { draft }| read_draft(draft, &*self.service);
        let publish = |caller, draft| self.service.publish(caller, draft, within);
        let receipt = self.calls.decode_and_handle(request, read, publish).await?;
        let receipt = Some(receipt.into());
        Ok(Response::new(pb::PublishResponse { receipt }))
    }

    async fn feature_level(
        &self,
        request: Request<pb::FeatureLevelRequest>,
    ) -> Rpc<pb::FeatureLevelResponse> {
        let ask = |caller, pb::FeatureLevelRequest {}| self.service.feature_level(caller);
        let level = self.calls.decode_and_handle(request, Ok, ask).await?;
        Ok(Response::new(pb::FeatureLevelResponse { level }))
    }

    type PublishStreamStream = BoxStream<'static, Result<pb::PublishStreamResponse, Status>>;

    async fn publish_stream(
        &self,
        request: Request<Streaming<pb::PublishStreamRequest>>,
    ) -> Rpc<Self::PublishStreamStream> {
        let (caller, incoming) = self.calls.take(request);
        let id = caller.request_id.clone();
        let (drafts, rx) = mpsc::channel(QUEUE);
        let responses = self
            .service
            .publish_stream(caller, rx)
            .await
            .map_err(refused(&id))?;
        let (out, body) = mpsc::channel(QUEUE);
        let stream = PublishStream {
            service: self.service.clone(),
            id,
            drafts: Some(drafts),
            window: Window::default(),
            held: None,
            last_meta: None,
            out,
        };
        let run = Box::pin(stream.run(incoming, responses));
        self.tasks
            .spawn(self.clients.wrap(TaskOrigin::Spawner, run));
        Ok(Response::new(ReceiverStream::new(body).boxed()))
    }
}

fn read_draft(raw: Option<pb::Draft>, service: &dyn Publisher) -> Result<Draft, Malformed> {
    let limit = |topic: &TopicName, size| service.payload_limit(topic, size);
    draft(required(raw, "draft")?, limit).map_err(|bad| bad.within("draft"))
}

/// One publish stream.
struct PublishStream {
    service: Arc<dyn Publisher>,
    /// The request ID of the call.
    id: String,
    /// `None` once the client has half-closed and all its drafts have been forwarded.
    drafts: Option<mpsc::Sender<StreamDraft>>,
    window: Window,
    /// A draft that has been read and is waiting for room in `drafts`.
    held: Option<StreamDraft>,
    /// The metadata of the previous draft, which most drafts repeat.
    last_meta: Option<Arc<Meta>>,
    out: mpsc::Sender<Result<pb::PublishStreamResponse, Status>>,
}

/// The client is gone.
struct ClientGone;

impl PublishStream {
    async fn run(
        mut self,
        mut incoming: Streaming<pb::PublishStreamRequest>,
        mut responses: StreamReplies,
    ) {
        let mut open = true;
        loop {
            if !open && self.held.is_none() {
                self.drafts = None;
            }
            // Clone the sender, because one arm waits for room in the queue while another sets
            // `held`.
            let room = match self.held {
                Some(_) => self.drafts.clone(),
                None => None,
            };
            let reads = open && self.held.is_none() && self.window.has_room();
            let done = tokio::select! { biased;
                () = self.out.closed() => Err(ClientGone),
                response = responses.recv() => match response {
                    Some(Ok(StreamReply { seq, result })) => {
                        let responses = self.window.respond(seq, result);
                        self.send_results(responses).await
                    }
                    Some(Err(refusal)) => {
                        let status = refused(&self.id)(refusal);
                        self.send(Err(status)).await.and(Err(ClientGone))
                    }
                    None => return self.end(open).await,
                },
                room = reserve(room) => {
                    match room {
                        Some(room) => _ = self.held.take().map(|draft| room.send(draft)),
                        // The edge accepts no more drafts, and its responses will end soon.
                        None => self.drafts = None,
                    }
                    Ok(())
                }
                message = incoming.message(), if reads => match message {
                    Ok(Some(message)) => self.take(message).await,
                    Ok(None) => {
                        open = false;
                        Ok(())
                    }
                    Err(_) => Err(ClientGone),
                },
            };
            if done.is_err() {
                return;
            }
        }
    }

    async fn take(&mut self, message: pb::PublishStreamRequest) -> Result<(), ClientGone> {
        let pb::PublishStreamRequest {
            id,
            draft: raw,
            timeout_ms,
            in_order,
        } = message;
        // Even an invalid draft's topic determines which responses its refusal must follow.
        let topic: Option<TopicName> = raw.as_ref().and_then(|raw| raw.topic.parse().ok());
        let timeout = match timeout_ms {
            0 => Ok(DEFAULT_TIMEOUT),
            ms @ 1..=MAX_TIMEOUT_MS => Ok(Duration::from_millis(ms.into())),
            _ => Err(Malformed::new("timeout_ms", "must be at most 30000 ms")),
        };
        let draft = match (topic.clone(), raw) {
            (Some(topic), Some(raw)) => {
                let limit = self.service.payload_limit(&topic, raw.payload.len() as u64);
                next_draft(topic, raw, limit, &mut self.last_meta)
                    .map_err(|bad| bad.within("draft"))
            }
            (_, invalid) => read_draft(invalid, &*self.service),
        };
        match draft.and_then(|draft| Ok((draft, timeout?))) {
            Ok((draft, within)) => {
                let seq = self.window.admit(id, draft.topic.clone(), draft.cost());
                let draft = StreamDraft {
                    seq,
                    draft,
                    within,
                    in_order,
                };
                if let Some(drafts) = &self.drafts
                    && let Err(TrySendError::Full(draft)) = drafts.try_send(draft)
                {
                    self.held = Some(draft);
                }
                Ok(())
            }
            Err(bad) => {
                let refusal = Refusal::from(bad).as_publish();
                let response = self.window.refuse(id, topic.as_ref(), refusal);
                self.send_results(response).await
            }
        }
    }

    async fn send_results(
        &self,
        responses: impl IntoIterator<Item = DraftResult>,
    ) -> Result<(), ClientGone> {
        for (id, result) in responses {
            let result = match result {
                Ok(receipt) => pb::publish_stream_response::Result::Receipt(receipt.into()),
                Err(refusal) => {
                    let status = rpc_status(&refusal, &self.id);
                    pb::publish_stream_response::Result::Error(status)
                }
            };
            let response = pb::PublishStreamResponse {
                id,
                result: Some(result),
            };
            self.send(Ok(response)).await?;
        }
        Ok(())
    }

    async fn send(
        &self,
        response: Result<pb::PublishStreamResponse, Status>,
    ) -> Result<(), ClientGone> {
        let response = match self.out.try_send(response) {
            Err(TrySendError::Full(response)) => response,
            Ok(()) => return Ok(()),
            Err(TrySendError::Closed(_)) => return Err(ClientGone),
        };
        match tokio::time::timeout(STALL_TIMEOUT, self.out.send(response)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ClientGone),
        }
    }

    /// Ends the stream after the edge has stopped responding.
    async fn end(self, open: bool) {
        if open || !self.window.is_empty() {
            let status =
                Status::unavailable("the stream ended; the outcome of pending messages is unknown");
            if self.send(Err(status)).await.is_err() {
                tracing::trace!("the client disconnected before its stream ended");
            }
        }
    }
}

/// Waits for room for the held draft, or forever if none is held. Returns `None` if the edge
/// accepts no more drafts.
async fn reserve(
    drafts: Option<mpsc::Sender<StreamDraft>>,
) -> Option<mpsc::OwnedPermit<StreamDraft>> {
    match drafts {
        Some(drafts) => drafts.reserve_owned().await.ok(),
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
