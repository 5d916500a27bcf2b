//! Drafts over a WebSocket: a task writes them, the answers are heard here. Nothing is subscribed.

use fanfare_host::Stream;
use fanfare_protocol::json::client_frame::ClientFrame;
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_rpc::public::StreamDraft;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::credential::{Refreshed, refreshed};
use crate::endpoint::Address;
use crate::machine::Machine;
use crate::outbox::Sent;
use crate::told::{Ending, Status, Told};
use crate::transport::{malformed, ws};

/// Most drafts in flight: a node reads no further (protocol section 4).
pub(crate) const WINDOW: usize = 64;

/// A node's response to a draft or to a new token.
pub(crate) enum Response {
    Sent(u64, Sent),
    Refreshed(Refreshed),
}

/// What a node answers.
pub(crate) struct Answers {
    frames: SplitStream<WebSocketStream<Stream>>,
    /// To the half that writes. There is one `refresh` at a time.
    refreshes: mpsc::Sender<ClientFrame<String>>,
    /// When the token of the handshake expires.
    pub(crate) expires_in_ms: Option<u64>,
}

/// Connects, and writes what comes from `drafts` until there is no more. The socket is closed when
/// both halves are dropped.
pub(crate) async fn open(
    machine: &Machine,
    address: &Address,
    header: Option<&str>,
    drafts: mpsc::Receiver<StreamDraft>,
) -> Result<Answers, Ending> {
    let (socket, welcome) = ws::publishing(machine, address, header).await?;
    let ordered = ws::keeps_order(&welcome);
    let (refreshes, to_refresh) = mpsc::channel(1);
    let (sink, frames) = socket.split();
    machine.tasks.spawn(async move {
        if let Err(error) = write(sink, drafts, ordered, to_refresh).await {
            // The half that hears is told of the same.
            tracing::debug!(%error, "a socket of a publisher broke");
        }
    });
    Ok(Answers {
        frames,
        refreshes,
        expires_in_ms: welcome.expires_in_ms,
    })
}

async fn write(
    mut sink: SplitSink<WebSocketStream<Stream>, Message>,
    mut drafts: mpsc::Receiver<StreamDraft>,
    ordered: bool,
    mut refreshes: mpsc::Receiver<ClientFrame<String>>,
) -> Result<(), Error> {
    let mut ready = Vec::new();
    loop {
        tokio::select! { biased;
            Some(frame) = refreshes.recv() => sink.feed(ws::text(&frame)).await?,
            count = drafts.recv_many(&mut ready, WINDOW) => {
                if count == 0 {
                    return Ok(());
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
    /// Sends a `refresh`. If the half that writes is gone, the socket's end is reported by `next`.
    pub(crate) fn refresh(&self, frame: ClientFrame<String>) {
        self.refreshes.try_send(frame).ok();
    }

    /// The next draft's outcome, or the end. Safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<Response, Ending> {
        loop {
            let Some(frame) = ws::heard(&mut self.frames).await? else {
                continue;
            };
            if let Some(response) = refreshed(&frame) {
                return Ok(Response::Refreshed(response));
            }
            match frame {
                ServerFrame::Ack { id, ack } => return Ok(Response::Sent(id, Ok(ack))),
                ServerFrame::Error { id, problem } => {
                    let told = Told::new(problem, Status::None);
                    return match id {
                        Some(id) => Ok(Response::Sent(id, Err(told.into()))),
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
