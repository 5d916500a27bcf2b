//! A gRPC publish stream for small messages, whose caller decides when to send them.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb::publish_stream_response::Result as Outcome;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::{self, pb};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

const TIMEOUT: Duration = Duration::from_secs(120);
const PAYLOAD: &[u8] = &[b'x'; 128];

/// Returns a draft with a random idempotency key, because every library sends one.
pub(super) fn small_draft(topic: String) -> pb::Draft {
    pb::Draft {
        topic,
        payload: PAYLOAD.into(),
        content_type: "text/plain".to_owned(),
        key: format!("{:032x}", rand::random::<u128>()).into(),
        ..pb::Draft::default()
    }
}

pub(super) struct Stream {
    requests: mpsc::UnboundedSender<pb::PublishStreamRequest>,
    responses: tonic::Streaming<pb::PublishStreamResponse>,
}

impl Stream {
    pub(super) async fn open(address: &str) -> Result<Self> {
        let (requests, queue) = mpsc::unbounded_channel();
        let mut client = PublisherClient::new(grpc::channel(address).await?);
        let call = client.publish_stream(UnboundedReceiverStream::new(queue));
        let responses = wait::within("a stream", TIMEOUT, call).await??.into_inner();
        Ok(Self {
            requests,
            responses,
        })
    }

    pub(super) fn send(&self, id: u64, topic: String) -> Result<()> {
        self.send_draft(id, small_draft(topic))
    }

    pub(super) fn send_draft(&self, id: u64, draft: pb::Draft) -> Result<()> {
        let request = pb::PublishStreamRequest {
            id,
            draft: Some(draft),
            timeout_ms: 30_000,
            in_order: false,
        };
        self.requests.send(request).context("the stream has ended")
    }

    /// Returns the ID of the next response, and its error if it has one.
    pub(super) async fn receive(&mut self) -> Result<(u64, Option<String>)> {
        let response = self.responses.message().await?;
        let response = response.context("the stream has ended")?;
        match response.result {
            Some(Outcome::Receipt(_)) => Ok((response.id, None)),
            Some(Outcome::Error(status)) => Ok((response.id, Some(status.message))),
            None => bail!("a response has no result"),
        }
    }
}
