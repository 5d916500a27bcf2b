//! The edge's end of publish, delivery and presence links.

use std::future::ready;
use std::pin::Pin;
use std::task::{Context, Poll};

use fanfare_core::id::NodeId;
use fanfare_core::link::{EdgeMessage, LeaderMessage, PublishReply, PublishRequest};
use fanfare_core::presence::link::{ClaimRequest, Report};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use crate::batch::{Batches, batches, send_all};
use crate::convert::Malformed;
use crate::convert::content::MetaCache;
use crate::convert::link::{leader_message, request_to_pb};
use crate::pb::peer as pb;

use super::failure::Failure;
use super::remote::Remote;

/// The queue capacity of a presence link, in addition to the connection's buffers.
pub(crate) const LINK_QUEUE: usize = 256;

/// Opens a publish link. The call's own task takes the drafts, and the caller reads the verdicts.
pub(super) fn publish(remote: Remote, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
    // No draft is taken before the response headers arrive, so a call that fails has sent nothing.
    let (open, opened) = oneshot::channel();
    let drafts_once_open = once_open(opened.map(Result::ok).boxed());
    let (body, reading) = while_read(drafts_once_open.map(|batch| pb::Drafts {
        drafts: batch.iter().map(request_to_pb).collect(),
    }));
    let start = move |verdicts| {
        // The body is gone only if the call has ended, which the verdicts report.
        drop(open.send(drafts));
        let decode = |batch: pb::Verdicts| {
            batch
                .verdicts
                .into_iter()
                .map(PublishReply::try_from)
                .collect()
        };
        decoded("publish", verdicts, decode, reading)
    };
    let node = remote.node;
    let opening = async move {
        remote
            .open(remote.links().publish(remote.request(body)?))
            .await
    };
    once_open(
        opening
            .boxed()
            .map(move |opened| unless_refused(node, "publish", opened).map(start))
            .boxed(),
    )
}

/// Opens a delivery link. The caller reads the leader's messages from the call itself.
pub(super) fn deliver(
    remote: Remote,
    messages: mpsc::Receiver<EdgeMessage>,
) -> Batches<LeaderMessage> {
    let (body, reading) = while_read(batches(messages, |_| 0).map(|batch| pb::EdgeSays {
        words: batch.into_iter().map(Into::into).collect(),
    }));
    let mut metas = MetaCache::default();
    let decode = move |batch: pb::LeaderSays| {
        let words = batch.words.into_iter();
        words.map(|raw| leader_message(raw, &mut metas)).collect()
    };
    let (node, start) = (remote.node, move |incoming| {
        decoded("delivery", incoming, decode, reading)
    });
    let opening = async move {
        remote
            .open(remote.links().deliver(remote.request(body)?))
            .await
    };
    once_open(
        opening
            .boxed()
            .map(move |opened| unless_refused(node, "delivery", opened).map(start))
            .boxed(),
    )
}

/// Returns the batches that `opening` gives, and ends if it gives none.
fn once_open<T: Send + 'static>(opening: BoxFuture<'static, Option<Batches<T>>>) -> Batches<T> {
    let batches = opening.map(|batches| batches.unwrap_or_else(|| stream::empty().boxed()));
    batches.flatten_stream().boxed()
}

fn unless_refused<T>(node: NodeId, link: &'static str, opened: Result<T, Failure>) -> Option<T> {
    opened
        .map_err(|failure| tracing::debug!(%node, %failure, "{link} link refused"))
        .ok()
}

/// The body of a streaming call. With the boxed stream's own type, the compiler cannot prove that the
/// call's future is `Send`.
pub(super) struct Body<T>(pub(super) BoxStream<'static, T>);

impl<T> Stream for Body<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_next_unpin(cx)
    }
}

/// Ends the body of a call when it is dropped. The call's task would otherwise wait for the next
/// value, although nobody reads the responses.
struct Reading(stream::AbortHandle);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn while_read<T>(body: impl Stream<Item = T> + Send + 'static) -> (Body<T>, Reading) {
    let (body, end) = stream::abortable(body);
    (Body(body.boxed()), Reading(end))
}

/// Decodes the incoming batches, up to the first that is broken or malformed.
fn decoded<Batch: 'static, T: Send + 'static>(
    link: &'static str,
    incoming: tonic::Streaming<Batch>,
    mut decode: impl FnMut(Batch) -> Result<Vec<T>, Malformed> + Send + 'static,
    reading: Reading,
) -> Batches<T> {
    let batches = incoming.scan(reading, move |_, batch| {
        let batch = batch.map_err(|status| broke(link, &status)).ok();
        ready(batch.and_then(|batch| decode(batch).map_err(|bad| malformed(link, &bad)).ok()))
    });
    batches.boxed()
}

fn broke(link: &'static str, status: &tonic::Status) {
    tracing::debug!(code = %status.code(), why = status.message(), "{link} link broke");
}

/// Drives both directions until the receiving one ends.
pub(super) async fn exchange(
    sending: impl Future<Output = ()>,
    receiving: impl Future<Output = ()>,
) {
    let mut receiving = std::pin::pin!(receiving);
    tokio::select! { biased;
        () = &mut receiving => {}
        () = sending => receiving.await,
    }
}

/// Decodes the values of each incoming batch and passes them on, until either side closes the link.
pub(super) async fn forward<Batch, Raw, T>(
    link: &'static str,
    mut incoming: tonic::Streaming<Batch>,
    values: fn(Batch) -> Vec<Raw>,
    mut decode: impl FnMut(Raw) -> Result<T, Malformed>,
    into: &mpsc::Sender<T>,
) {
    loop {
        let batch = tokio::select! { biased;
            // The receiver is gone, and the other node may never close the link.
            () = into.closed() => return,
            batch = incoming.message() => batch,
        };
        let batch = match batch {
            Ok(Some(batch)) => batch,
            Ok(None) => return,
            Err(status) => return broke(link, &status),
        };
        let mut error = None;
        let decoded = values(batch)
            .into_iter()
            .map_while(|raw| decode(raw).map_err(|bad| error = Some(bad)).ok());
        if !send_all(into, decoded).await {
            return;
        }
        if let Some(bad) = error {
            return malformed(link, &bad);
        }
    }
}

fn malformed(link: &'static str, bad: &Malformed) {
    tracing::warn!(link, %bad, "a node sent something that this one does not understand");
}

/// Runs a presence link until either side closes it.
pub(super) async fn presence(
    remote: Remote,
    reports: mpsc::Receiver<Report>,
    questions: mpsc::Sender<ClaimRequest>,
) {
    let carry = async {
        let call = remote.request(ReceiverStream::new(reports).map(Into::into))?;
        let mut incoming = remote.open(remote.links().presence(call)).await?;
        while let Ok(Some(raw)) = incoming.message().await
            && questions.send(raw.try_into()?).await.is_ok()
        {}
        Ok::<(), Failure>(())
    };
    tokio::select! { biased;
        () = questions.closed() => {}
        done = carry => if let Err(failure) = done {
            tracing::debug!(node = %remote.node, %failure, "presence link refused");
        }
    }
}
