//! Drafts over a WebSocket: a task writes them, the answers are heard here. Nothing is subscribed.

use fanfare_host::Stream;
use fanfare_protocol::json::client_frame::ClientFrame;
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_rpc::public::StreamDraft;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::credential::{Credential, Lease, Renewal};
use crate::endpoint::Address;
use crate::machine::Machine;
use crate::outbox::Sent;
use crate::told::{Ending, Status, Told};
use crate::transport::{malformed, ws};

/// Most drafts in flight: a node reads no further (protocol section 4).
pub(crate) const WINDOW: usize = 64;

/// What a node answers.
pub(crate) struct Answers {
    frames: SplitStream<WebSocketStream<Stream>>,
    /// What it says of the credential, for the half that writes.
    lease: watch::Sender<Lease>,
}

/// Connects, and writes what comes from `drafts` until there is no more. The socket is closed when
/// both halves are dropped.
pub(crate) async fn open(
    machine: &Machine,
    address: &Address,
    credential: &Credential,
    drafts: mpsc::Receiver<StreamDraft>,
) -> Result<Answers, Ending> {
    let (socket, welcome) = ws::publishing(machine, address, credential).await?;
    let ordered = ws::keeps_order(&welcome);
    let (lease, mut leases) = watch::channel(Lease::Ends(welcome.expires_in_ms));
    leases.mark_changed();
    let renewal = Renewal::new(machine.clone(), credential.clone());
    let (sink, frames) = socket.split();
    machine.tasks.spawn(async move {
        if let Err(error) = write(sink, drafts, ordered, renewal, leases).await {
            // The half that hears is told of the same.
            tracing::debug!(%error, "a socket of a publisher broke");
        }
    });
    Ok(Answers { frames, lease })
}

async fn write(
    mut sink: SplitSink<WebSocketStream<Stream>, Message>,
    mut drafts: mpsc::Receiver<StreamDraft>,
    ordered: bool,
    mut renewal: Renewal,
    mut leases: watch::Receiver<Lease>,
) -> Result<(), Error> {
    let mut ready = Vec::new();
    loop {
        tokio::select! { biased;
            Ok(()) = leases.changed() => renewal.on_lease(*leases.borrow_and_update()),
            count = drafts.recv_many(&mut ready, WINDOW) => {
                if count == 0 {
                    return Ok(());
                }
            }
            () = renewal.due() => {
                if let Some(frame) = renewal.frame() {
                    sink.feed(ws::text(&frame)).await?;
                    renewal.on_shown();
                }
            }
        }
        for sent in ready.drain(..) {
            let frame = ClientFrame::Publish {
                id: sent.seq,
                draft: sent.draft,
                in_order: sent.in_order && ordered,
            };
            sink.feed(ws::text(&frame)).await?;
        }
        sink.flush().await?;
    }
}

impl Answers {
    /// The next draft's outcome, or the end. Safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<(u64, Sent), Ending> {
        loop {
            let Some(frame) = ws::heard(&mut self.frames).await? else {
                continue;
            };
            if let Some(lease) = Lease::of(&frame) {
                self.lease.send_replace(lease);
                continue;
            }
            match frame {
                ServerFrame::Ack { id, ack } => return Ok((id, Ok(ack))),
                ServerFrame::Error { id, problem } => {
                    let told = Told::new(problem, Status::None);
                    return match id {
                        Some(id) => Ok((id, Err(told.into()))),
                        None => Err(told.into()),
                    };
                }
                ServerFrame::Disconnect(end) => return Err(end.into()),
                ServerFrame::Subscribed(_)
                | ServerFrame::Unsubscribed(_)
                | ServerFrame::Items { .. } => {
                    return Err(malformed("items without a subscription"));
                }
                ServerFrame::Welcome(_)
                | ServerFrame::Joined { .. }
                | ServerFrame::Left(_)
                | ServerFrame::Refreshed(_)
                | ServerFrame::Pong { .. }
                | ServerFrame::Heartbeat
                | ServerFrame::Other(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests;
