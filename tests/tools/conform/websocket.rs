//! The task that serves one WebSocket of the mock server.

use std::sync::Arc;

use futures_util::{SinkExt as _, StreamExt as _};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role};

use super::socket::{CloseHandle, RESET_DELAY};

/// A frame of a client, and the link it came on.
#[derive(Clone, Debug)]
pub(super) struct ReceivedFrame {
    pub(super) link: usize,
    pub(super) frame: Value,
}

/// A command for a WebSocket task.
pub(super) enum WsCommand {
    Text(String),
    Close(u16, String),
    /// Closes the connection, with a reset or as an exiting process would.
    Cut {
        resets: bool,
    },
    /// Stops reading and writing.
    Stall,
}

/// Carries frames between a WebSocket and the player.
pub(super) async fn run_websocket(
    upgrade: OnUpgrade,
    link: usize,
    close_handle: Arc<CloseHandle>,
    mut commands: mpsc::UnboundedReceiver<WsCommand>,
    frame_tx: mpsc::UnboundedSender<ReceivedFrame>,
) {
    let Ok(upgraded) = upgrade.await else {
        return;
    };
    let mut socket =
        WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, None).await;
    loop {
        let frame = tokio::select! { biased;
            command = commands.recv() => match command {
                Some(WsCommand::Text(text)) => match socket.send(Message::text(text)).await {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                Some(WsCommand::Close(code, reason)) => {
                    let frame = CloseFrame { code: code.into(), reason: reason.into() };
                    drop(socket.close(Some(frame)).await);
                    continue;
                }
                Some(WsCommand::Cut { resets }) => {
                    tokio::time::sleep(RESET_DELAY).await;
                    close_handle.close_now(resets);
                    continue;
                }
                Some(WsCommand::Stall) | None => return close_handle.cut().await,
            },
            message = socket.next() => match message {
                Some(Ok(Message::Text(text))) if text.as_str() == "ping" => json!({"type": "ping"}),
                Some(Ok(Message::Text(text))) => serde_json::from_str(&text)
                    .unwrap_or_else(|_| json!({"type": "no JSON", "text": text.as_str()})),
                Some(Ok(Message::Close(close))) => {
                    let code = close.map_or(1005, |frame| frame.code.into());
                    json!({"type": "closed", "code": code})
                }
                Some(Ok(_)) => continue,
                Some(Err(_)) | None => return,
            },
        };
        // The frames of a rejected client have no receiver.
        drop(frame_tx.send(ReceivedFrame { link, frame }));
    }
}
