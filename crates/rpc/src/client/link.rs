//! The edge's end of publish, delivery and presence links. Queued values are sent in batches, and
//! drafts that were never sent are distinguished from those that the leader may have received.

use std::collections::VecDeque;

use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PublishAnswer, PublishRequest, Redirect, Verdict,
};
use fanfare_core::presence::link::{ClaimRequest, Report};
use futures_util::StreamExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::batch::{MAX_BYTES, batches};
use crate::convert::Malformed;
use crate::convert::link::request_to_pb;
use crate::pb::peer as pb;

use super::failure::Failure;
use super::remote::Remote;

/// The queue capacity on each side of a link, in addition to the connection's buffers.
pub(crate) const LINK_QUEUE: usize = 256;

/// Runs a publish link until either side closes it. Drafts that were never sent get `Reroute`,
/// because this attempt cannot have published them.
pub(super) async fn publish(
    remote: Remote,
    mut drafts: mpsc::Receiver<PublishRequest>,
    answers: mpsc::Sender<PublishAnswer>,
) {
    let (uplink, body) = mpsc::channel(1);
    // No draft is taken before the response headers arrive, so a call that fails has sent nothing.
    let mut taken = VecDeque::new();
    let opened = match remote.request(ReceiverStream::new(body)) {
        Ok(call) => remote.open(remote.links().publish(call)).await,
        Err(failure) => Err(failure),
    };
    match opened {
        Err(failure) => tracing::debug!(node = %remote.node(), %failure, "publish link refused"),
        Ok(verdicts) => {
            let sending = forward_drafts(&mut drafts, &mut taken, uplink);
            let receiving = forward_verdicts(verdicts, &answers);
            tokio::select! { biased;
                () = exchange(sending, receiving) => {}
                // The receiver of the verdicts is gone, and the other node may never close the
                // link.
                () = answers.closed() => {}
            }
        }
    }
    drafts.close();
    while let Some(unsent) = match taken.pop_front() {
        Some(unsent) => Some(unsent),
        None => drafts.recv().await,
    } {
        let verdict = Verdict::Reroute(Redirect::default());
        if answers
            .send(PublishAnswer {
                seq: unsent.seq,
                verdict,
            })
            .await
            .is_err()
        {
            break;
        }
    }
}

/// Drives both directions until the receiving one ends.
async fn exchange(sending: impl Future<Output = ()>, receiving: impl Future<Output = ()>) {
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
            if drafts.recv_many(&mut waiting, LINK_QUEUE).await == 0 {
                return;
            }
            taken.extend(waiting.drain(..));
        }
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < MAX_BYTES
            && let Some(request) = taken.pop_front()
        {
            bytes += request.draft.cost();
            batch.push(request_to_pb(&request));
        }
        room.send(pb::Drafts { drafts: batch });
    }
}

async fn forward_verdicts(
    mut verdicts: tonic::Streaming<pb::Verdicts>,
    answers: &mpsc::Sender<PublishAnswer>,
) {
    loop {
        let pb::Verdicts { verdicts: batch } = match verdicts.message().await {
            Ok(Some(batch)) => batch,
            Ok(None) => return,
            Err(status) => {
                tracing::debug!(code = %status.code(), why = status.message(), "publish link broke");
                return;
            }
        };
        for verdict in batch {
            match PublishAnswer::try_from(verdict) {
                Ok(answer) => {
                    if answers.send(answer).await.is_err() {
                        return;
                    }
                }
                Err(bad) => return malformed("publish", &bad),
            }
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
    let mut incoming = match opened {
        Ok(incoming) => incoming,
        Err(failure) => {
            tracing::debug!(node = %remote.node(), %failure, "delivery link refused");
            return;
        }
    };
    loop {
        let pb::LeaderSays { words } = tokio::select! { biased;
            () = to_edge.closed() => return,
            batch = incoming.message() => match batch {
                Ok(Some(batch)) => batch,
                Ok(None) => return,
                Err(status) => {
                    tracing::debug!(code = %status.code(), why = status.message(), "delivery link broke");
                    return;
                }
            },
        };
        for word in words {
            match LeaderMessage::try_from(word) {
                Ok(word) => {
                    if to_edge.send(word).await.is_err() {
                        return;
                    }
                }
                Err(bad) => return malformed("delivery", &bad),
            }
        }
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
            tracing::debug!(node = %remote.node(), %failure, "presence link refused");
        }
    }
}
