//! Plain requests: HTTP/1.1, whole in one read, with nothing that asks for more than an answer or a WebSocket. Most that
//! clients who poll or listen send are. They are answered here, without the buffers and tasks of the HTTP library; whatever is not plain goes
//! to the library, with all that was read, and the connection stays there.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use bytes::Bytes;
use fanfare_edge::{Again, FollowUp};
use fanfare_http::{Handover, SocketTakeover};
use fanfare_host::{Socket, Stream};
use futures_util::future::BoxFuture;
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, TE, TRAILER, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, Version};
use tokio::io::AsyncWriteExt as _;
use tower::{Service, ServiceExt as _};

use crate::connection::Connection;
use kept::Kept;
use onward::Onward;

mod answer;
mod kept;
mod onward;

/// Most bytes of a plain request.
const MOST: usize = 4 << 10;
/// Most headers of one.
const HEADERS: usize = 64;

/// How the plain part of a connection ended.
pub(crate) enum Ending {
    /// The client is gone.
    Gone,
    /// Nothing more is to be said.
    Over,
    /// There may be more to read that nobody wants.
    Broken,
    /// What was read is for the library.
    Library(Bytes),
    /// The last answer goes on by itself.
    GoesOn(BoxFuture<'static, ()>),
}

/// Answers plain requests until something else comes, or nothing for `idle`.
pub(crate) async fn serve<S>(
    mut stream: Stream,
    service: S,
    connection: &Arc<Connection>,
    idle: Duration,
) -> Ending
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone,
{
    let socket = Arc::clone(stream.socket());
    let ground = Arc::clone(&connection.ground);
    let mut stopped = pin!(ground.stop.cancelled());
    let mut unused = pin!(connection.unused(idle));
    let mut early = Vec::new();
    let mut kept: Option<Kept> = None;
    let mut onward: Option<Onward> = None;
    loop {
        let read = if early.is_empty() {
            tokio::select! { biased;
                read = read(&*socket) => match read {
                    Ok(read) if read.is_empty() => return Ending::Gone,
                    Ok(read) => read,
                    Err(_) => return Ending::Broken,
                },
                () = &mut stopped => return Ending::Over,
                () = &mut unused => return Ending::Over,
            }
        } else {
            std::mem::take(&mut early).into()
        };
        let now = ground.clock.wall_ms();
        if let Some(mut last) = kept.take()
            && !ground.stop.is_cancelled()
            && let Some(answer) = last.answer(&read, now)
        {
            if stream.write_all(answer).await.is_err() {
                return Ending::Gone;
            }
            connection.rests();
            kept = Some(last);
            continue;
        }
        onward = onward.filter(|last| last.is_next(&read) && !ground.stop.is_cancelled());
        let followed = match &mut onward {
            Some(last) => {
                connection.begin();
                tokio::select! { biased;
                    followed = last.answer() => followed,
                    () = gone(&*socket, &mut early) => return Ending::Gone,
                }
            }
            None => None,
        };
        let mut response = match followed {
            Some(response) => response,
            None => {
                onward = None;
                let Some(mut request) = plain(&read) else {
                    return Ending::Library(read);
                };
                connection.begin();
                let extensions = request.extensions_mut();
                extensions.insert(ConnectInfo(connection.from));
                if let Some(shown) = socket.shown() {
                    extensions.insert(shown);
                }
                let direct = SocketTakeover::new(stream.clone());
                extensions.insert(direct.clone());
                let answered = tokio::select! { biased;
                    answered = service.clone().oneshot(request) => answered,
                    () = gone(&*socket, &mut early) => return Ending::Gone,
                };
                let Ok(response) = answered;
                if let Some(onward) = direct.take_handler() {
                    let head = answer::head_of_onward(&response, ground.clock.wall_ms());
                    return Ending::GoesOn(onward(Handover { head, early }));
                }
                response
            }
        };
        let now = ground.clock.wall_ms();
        let again = response.extensions_mut().remove::<Again>();
        if let Some(follow_up) = response.extensions_mut().remove::<FollowUp>() {
            onward = Onward::new(&read, follow_up);
        }
        let last = ground.stop.is_cancelled();
        let writing = answer::write(&mut stream, response, now, last);
        let written = tokio::select! { biased;
            written = writing => written,
            () = gone(&*socket, &mut early) => return Ending::Gone,
        };
        let Ok(answer) = written else {
            return Ending::Gone;
        };
        if last {
            // What is left unread would reset the connection, and the answer with it.
            return match early.is_empty() {
                true => Ending::Over,
                false => Ending::Broken,
            };
        }
        kept = again
            .zip(answer)
            .and_then(|(again, answer)| Kept::new(read, answer, again));
        connection.rests();
    }
}

/// What the next read gives; nothing: the client has ended.
async fn read(socket: &dyn Socket) -> io::Result<Bytes> {
    poll_fn(|cx| {
        loop {
            ready!(socket.poll_read_ready(cx))?;
            let mut piece = [0; MOST];
            match socket.try_read(&mut piece) {
                Ok(count) => return Poll::Ready(Ok(Bytes::copy_from_slice(&piece[..count]))),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    })
    .await
}

/// Completes if the client is gone while its answer is made. If it has sent more meanwhile, that is the beginning of its
/// next request, and it waits for both answers, whether or not it says more.
async fn gone(socket: &dyn Socket, early: &mut Vec<u8>) {
    poll_fn(|cx| {
        while early.is_empty() {
            if ready!(socket.poll_read_ready(cx)).is_err() {
                return Poll::Ready(());
            }
            let mut piece = [0; MOST];
            match socket.try_read(&mut piece) {
                Ok(count @ 1..) => early.extend_from_slice(&piece[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return Poll::Ready(()),
            }
        }
        Poll::Pending
    })
    .await;
}

/// The request, if it is a plain one. The library reads heads with the same parser, so nobody can mean one thing here and
/// another there.
fn plain(read: &Bytes) -> Option<Request<Body>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS];
    let mut parsed = httparse::Request::new(&mut headers);
    let Ok(httparse::Status::Complete(head)) = parsed.parse(read) else {
        return None;
    };
    let method = match parsed.method? {
        "GET" => Method::GET,
        "POST" => Method::POST,
        _ => return None,
    };
    let path = parsed.path.filter(|path| path.starts_with('/'))?;
    if parsed.version != Some(1) {
        return None;
    }
    let body = read.slice(head..);
    let mut length = None;
    let mut headers = HeaderMap::with_capacity(parsed.headers.len());
    for header in parsed.headers.iter() {
        let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
        if name == CONTENT_LENGTH {
            let digits = std::str::from_utf8(header.value).ok()?;
            let wrong = length.is_some() || !digits.bytes().all(|byte| byte.is_ascii_digit());
            length = Some(digits.parse::<usize>().ok().filter(|_| !wrong)?);
        }
        if [TRANSFER_ENCODING, EXPECT, TE, TRAILER].contains(&name)
            || (name == CONNECTION && !is_plain_connection(header.value))
            || (name == UPGRADE && !header.value.eq_ignore_ascii_case(b"websocket"))
        {
            return None;
        }
        let value = HeaderValue::from_maybe_shared(read.slice_ref(header.value)).ok()?;
        headers.append(name, value);
    }
    // More is another request, less is a part of this one.
    if body.len() != length.unwrap_or(0) || (method == Method::GET && length.is_some()) {
        return None;
    }
    let mut request = Request::new(match body.is_empty() {
        true => Body::empty(),
        false => Body::from(body),
    });
    *request.method_mut() = method;
    *request.uri_mut() = Uri::from_maybe_shared(read.slice_ref(path.as_bytes())).ok()?;
    *request.version_mut() = Version::HTTP_11;
    *request.headers_mut() = headers;
    Some(request)
}

/// True if the connection is to be kept, or may become a WebSocket.
fn is_plain_connection(value: &[u8]) -> bool {
    let mut words = value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    words.all(|word| {
        word.eq_ignore_ascii_case(b"keep-alive") || word.eq_ignore_ascii_case(b"upgrade")
    })
}

#[cfg(test)]
mod tests;
