//! The edge's end of publish, delivery and presence links. Queued values are sent in batches,
//! and drafts that were never sent are distinguished from those that the leader may have received.

use std::collections::VecDeque;

use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PublishReply, PublishRequest, Redirect, Verdict,
};
use fanfare_core::presence::link::{ClaimRequest, Report};
use futures_util::{StreamExt as _, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::batch::{MAX_BYTES, batches, send_all};
use crate::convert::Malformed;
use crate::convert::content::MetaCache;
use crate::convert::link::{leader_message, request_to_pb};
use crate::pb::peer as pb;
use crate::peer::PUBLISH_QUEUE;

use super::failure::Failure;
use super::remote::Remote;

/// The queue capacity of a delivery or presence link, in addition to the connection's buffers.
pub(crate) const LINK_QUEUE: usize = 256;

/// Runs a publish link until either side closes it. Drafts that were never sent get `Reroute`,
/// because this attempt cannot have published them.
pub(super) async fn publish(
    remote: Remote,
    mut drafts: mpsc::Receiver<PublishRequest>,
    responses: mpsc::Sender<PublishReply>,
) {
    let (uplink, body) = mpsc::channel(1);
    // No draft is taken before the response headers arrive, so a call that fails has sent nothing.
    let mut taken = VecDeque::new();
    let opened = match remote.request(ReceiverStream::new(body)) {
        Ok(call) => remote.open(remote.links().publish(call)).await,
        Err(failure) => Err(failure),
    };
    match opened {
        Err(failure) => tracing::debug!(node = %remote.node, %failure, "publish link refused"),
        Ok(verdicts) => {
            let sending = forward_drafts(&mut drafts, &mut taken, uplink);
            let receiving = forward(
                "publish",
                verdicts,
                |batch| batch.verdicts,
                PublishReply::try_from,
                &responses,
            );
            exchange(sending, receiving).await;
        }
    }
    drafts.close();
    let mut unsent = stream::iter(taken).chain(ReceiverStream::new(drafts));
    while let Some(PublishRequest { seq, .. }) = unsent.next().await {
        let verdict = Verdict::Reroute(Redirect::default());
        if responses.send(PublishReply { seq, verdict }).await.is_err() {
            break;
        }
    }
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

/// Sends drafts in batches. `taken` holds those that have left the queue but were not sent yet.
async fn forward_drafts(
    drafts: &mut mpsc::Receiver<PublishRequest>,
    taken: &mut VecDeque<PublishRequest>,
    uplink: mpsc::Sender<pb::Drafts>,
) {
    let mut waiting = Vec::new();
    while let Ok(room) = uplink.reserve().await {
        if taken.is_empty() {
            if drafts.recv_many(&mut waiting, PUBLISH_QUEUE).await == 0 {
                return;
            }
            taken.extend(waiting.drain(..));
        }
        let (mut batch, mut bytes) = (Vec::with_capacity(taken.len()), 0);
        while bytes < MAX_BYTES
            && let Some(request) = taken.pop_front()
        {
            bytes += request.draft.cost();
            batch.push(request_to_pb(&request));
        }
        room.send(pb::Drafts { drafts: batch });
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
            Err(status) => {
                tracing::debug!(code = %status.code(), why = status.message(), "{link} link broke");
                return;
            }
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

/// Runs a delivery link until either side closes it.
pub(super) async fn deliver(
    remote: Remote,
    messages: mpsc::Receiver<EdgeMessage>,
    to_edge: mpsc::Sender<LeaderMessage>,
) {
    let words = batches(messages, |_| 0).map(|batch| pb::EdgeSays {
        words: batch.into_iter().map(Into::into).collect(),
    });
    let opened = match remote.request(words) {
        Ok(call) => remote.open(remote.links().deliver(call)).await,
        Err(failure) => Err(failure),
    };
    let mut metas = MetaCache::default();
    let decode = |raw| leader_message(raw, &mut metas);
    match opened {
        Ok(incoming) => forward("delivery", incoming, |batch| batch.words, decode, &to_edge).await,
        Err(failure) => tracing::debug!(node = %remote.node, %failure, "delivery link refused"),
    }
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
