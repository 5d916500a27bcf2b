//! The HTTP/1.1 fast path, which serves simple requests without hyper's buffers and tasks.
//!
//! A request is simple if it arrives complete in one read and needs nothing but a response or a
//! WebSocket upgrade. Most polls and subscriptions are. At the first other request, the connection
//! moves to hyper permanently, along with the bytes that were read.

mod cached_poll;
mod next_poll;
mod repeated_polls;
mod request;
mod response;

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::extract::ConnectInfo;
use bytes::Bytes;
use fanfare_host::{Cancelled, Socket, Stream};
use futures_util::future::BoxFuture;
use http::Method;
use tokio::io::AsyncWriteExt as _;
use tower::ServiceExt as _;

use crate::connection::Connection;
use crate::service::HttpService;
use crate::shortcut::PollShortcut;
use crate::takeover::{Handover, SocketTakeover};
use repeated_polls::RepeatedPolls;

/// Maximum size of a request on the fast path, including its body.
const MAX_REQUEST_BYTES: usize = 4 << 10;

/// What to do with a connection once the fast path is done with it.
pub(crate) enum Outcome {
    /// Nothing, because the client has disconnected.
    Disconnected,
    /// Close it. Neither side has anything left to send.
    Close,
    /// Close it with care, because the client may still be sending.
    Linger,
    /// Continue with hyper, starting with these bytes.
    UseHyper(Bytes),
    /// Run this future, which has taken over the socket.
    TakenOver(BoxFuture<'static, ()>),
}

/// Serves simple requests until another kind arrives or the connection is idle for `idle_timeout`.
pub(crate) async fn serve<S: HttpService, P: PollShortcut>(
    mut stream: Stream,
    service: &mut S,
    connection: &Connection,
    idle_timeout: Duration,
) -> Outcome {
    let socket = Arc::clone(stream.socket());
    let context = &*connection.context;
    let mut stopped = Cancelled::new(&context.stop);
    let mut idle = pin!(connection.idle_for(idle_timeout, || true));
    // Bytes that arrived while the previous request was being served.
    let mut early = Vec::new();
    let mut polls = RepeatedPolls::<P>::default();
    loop {
        let input = if early.is_empty() {
            tokio::select! { biased;
                input = read(&*socket) => match input {
                    Ok(input) if input.is_empty() => return Outcome::Disconnected,
                    Ok(input) => input,
                    Err(_) => return Outcome::Linger,
                },
                () = &mut stopped => return Outcome::Close,
                () = &mut idle => return Outcome::Close,
            }
        } else {
            std::mem::take(&mut early).into()
        };
        // The service decides how to respond during a shutdown.
        if stopped.has_happened() {
            polls.clear();
        }
        if let Some(cached) = polls.replay(&input, context.clock.wall_ms()).await {
            if stream.write_all(cached).await.is_err() {
                return Outcome::Disconnected;
            }
            connection.on_fast_path_response();
            continue;
        }
        let followed_up = tokio::select! { biased;
            response = polls.follow_up(&input) => response,
            () = disconnected(&*socket, &mut early) => return Outcome::Disconnected,
        };
        let mut response = match followed_up {
            Some(response) => response,
            None => {
                polls.clear();
                let Some(mut request) = request::parse(&input) else {
                    return Outcome::UseHyper(input);
                };
                connection.on_request();
                let is_post = request.method() == Method::POST;
                let extensions = request.extensions_mut();
                extensions.insert(ConnectInfo(connection.from));
                if let Some(certificate) = socket.peer_certificate() {
                    extensions.insert(certificate);
                }
                let takeover = SocketTakeover::new(stream.clone());
                extensions.insert(takeover.clone());
                let responding = pin!((&mut *service).oneshot(request));
                let Some(Ok(response)) = wait_for(responding, is_post, &*socket, &mut early).await
                else {
                    return Outcome::Disconnected;
                };
                if let Some(handler) = takeover.take_handler() {
                    let head = response::takeover_head(&response, context.clock.wall_ms());
                    return Outcome::TakenOver(handler(Handover { head, early }));
                }
                response
            }
        };
        polls.take_shortcut(&input, &mut response);
        let is_last = stopped.has_happened() || response::closes_connection(&response);
        let writing = response::write(&mut stream, response, context.clock.wall_ms(), is_last);
        let written = tokio::select! { biased;
            written = writing => written,
            () = disconnected(&*socket, &mut early) => return Outcome::Disconnected,
        };
        let Ok(written) = written else {
            return Outcome::Disconnected;
        };
        if is_last {
            // Closing with unread input would reset the connection and could lose the last response.
            return match early.is_empty() {
                true => Outcome::Close,
                false => Outcome::Linger,
            };
        }
        polls.cache(input, written);
        connection.on_fast_path_response();
    }
}

/// Waits for a response. Returns `None` if the client disconnects first.
async fn wait_for<T>(
    response: impl Future<Output = T> + Unpin,
    is_post: bool,
    socket: &dyn Socket,
    early: &mut Vec<u8>,
) -> Option<T> {
    let mut has_waited = false;
    let response = tokio::select! { biased;
        response = response => response,
        () = async {
            has_waited = true;
            disconnected(socket, early).await;
        } => return None,
    };
    if is_post && !has_waited {
        // The other requests that are ready go first, so that their responses are written in a row.
        // A write costs much less if its reader is still awake.
        tokio::task::yield_now().await;
    }
    Some(response)
}

/// Reads once. The result is empty if the client has closed its side.
async fn read(socket: &dyn Socket) -> io::Result<Bytes> {
    poll_fn(|cx| {
        loop {
            ready!(socket.poll_read_ready(cx))?;
            // The buffer is on the stack so that an idle connection holds none.
            let mut buffer = [0; MAX_REQUEST_BYTES];
            match socket.try_read(&mut buffer) {
                Ok(count) => return Poll::Ready(Ok(Bytes::copy_from_slice(&buffer[..count]))),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    })
    .await
}

/// Completes if the client disconnects while a request is being served.
///
/// If the client sends more instead, those bytes start its next request and go into `early`. The
/// client then expects both responses even if it closes its side, so this never completes.
async fn disconnected(socket: &dyn Socket, early: &mut Vec<u8>) {
    if early.is_empty() {
        match read(socket).await {
            Ok(input) if !input.is_empty() => *early = input.into(),
            Ok(_) | Err(_) => return,
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests;
