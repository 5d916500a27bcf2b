//! Proxies the individual calls of an HTTP/2 connection between nodes, so that calls can fail while
//! the connection stays healthy.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use crate::grpc::peer_pb as pb;

/// The flow control windows of one call and of the whole connection.
const CALL_WINDOW: u32 = 4 << 20;
const WINDOW: u32 = 16 << 20;
/// The maximum number of concurrent calls.
const CALLS: u32 = 4_096;
const RAFT: &str = "/fanfare.peer.v1.Raft/";

/// How calls are treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// All requests and responses are forwarded.
    Whole,
    /// Requests are delivered and executed, but responses are dropped.
    Unanswered,
    /// Calls between replicas of the metadata group are dropped.
    WithoutMetadata,
}

type Error = Box<dyn std::error::Error + Send + Sync>;
type AnyBody = UnsyncBoxBody<Bytes, Error>;

/// Forwards calls from `caller` to `callee` until either disconnects. Counts drops in `met`.
pub async fn carry(
    caller: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    callee: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    rule: Rule,
    met: Arc<AtomicU64>,
) -> Result<(), hyper::Error> {
    let ended = CancellationToken::new();
    let _end = ended.clone().drop_guard();
    let tied = ConnectionExecutor(ended);
    let (to, forth) = hyper::client::conn::http2::Builder::new(tied.clone())
        .initial_stream_window_size(CALL_WINDOW)
        .initial_connection_window_size(WINDOW)
        .handshake::<_, AnyBody>(TokioIo::new(callee))
        .await?;
    let served = service_fn(move |request| pass(to.clone(), request, rule, Arc::clone(&met)));
    let back = hyper::server::conn::http2::Builder::new(tied)
        .initial_stream_window_size(CALL_WINDOW)
        .initial_connection_window_size(WINDOW)
        .max_concurrent_streams(CALLS)
        .serve_connection(TokioIo::new(caller), served);
    tokio::select! {
        ended = forth => ended,
        ended = back => ended,
    }
}

async fn pass(
    mut to: SendRequest<AnyBody>,
    request: Request<Incoming>,
    rule: Rule,
    met: Arc<AtomicU64>,
) -> Result<Response<AnyBody>, Error> {
    let call = request.uri().path().strip_prefix(RAFT).map(str::to_owned);
    let request = match (rule, call) {
        (Rule::WithoutMetadata, Some(call)) => {
            let met = Arc::clone(&met);
            let beats = call == "Heartbeats";
            let (mut head, body) = request.into_parts();
            // Filtering can make the body shorter than its declared length.
            head.headers.remove(http::header::CONTENT_LENGTH);
            let request = Request::from_parts(head, body);
            request.map(|body| FilteredBody::new(body, beats, met).boxed_unsync())
        }
        _ => request.map(|body| body.map_err(Error::from).boxed_unsync()),
    };
    to.ready().await?;
    let response = to.send_request(request).await?;
    if rule != Rule::Unanswered {
        return Ok(response.map(|body| body.map_err(Error::from).boxed_unsync()));
    }
    // An error response consists of its headers, so they are withheld. Other headers are forwarded,
    // because streams wait for them before they start.
    if response.headers().contains_key("grpc-status") {
        met.fetch_add(1, Ordering::Relaxed);
        std::future::pending::<()>().await;
    }
    Ok(response.map(|from| SilentBody { from, met }.boxed_unsync()))
}

/// A body that discards all responses of a call and never ends.
struct SilentBody {
    from: Incoming,
    met: Arc<AtomicU64>,
}

impl Body for SilentBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if self.from.is_end_stream() {
            return Poll::Pending;
        }
        while let Some(Ok(_)) = ready!(Pin::new(&mut self.from).poll_frame(cx)) {
            self.met.fetch_add(1, Ordering::Relaxed);
        }
        // No waker is registered, so the body ends only with its connection.
        Poll::Pending
    }
}

/// Messages of a call between replicas, without those of the metadata group.
struct FilteredBody {
    from: Incoming,
    /// Whether each message covers many groups, instead of the one named by the first message.
    beats: bool,
    read: BytesMut,
    ready: VecDeque<Bytes>,
    met: Arc<AtomicU64>,
}

impl FilteredBody {
    fn new(from: Incoming, beats: bool, met: Arc<AtomicU64>) -> Self {
        let (read, ready) = (BytesMut::new(), VecDeque::new());
        Self {
            from,
            beats,
            read,
            ready,
            met,
        }
    }

    /// Extracts complete messages from the buffer. Fails the call if it is for the metadata group.
    fn filter_messages(&mut self) -> Result<(), Error> {
        // Each gRPC message is prefixed with a flag byte and its length.
        while let Some(mut head) = self.read.get(..5) {
            head.advance(1);
            let length = usize::try_from(head.get_u32())?;
            if self.read.len() < 5 + length {
                break;
            }
            let message = self.read.split_to(5 + length).freeze();
            let kept = match self.beats {
                true => self.without_metadata(message)?,
                false => self.not_metadata(message)?,
            };
            self.ready.push_back(kept);
        }
        Ok(())
    }

    fn not_metadata(&self, message: Bytes) -> Result<Bytes, Error> {
        let route = pb::RaftCall::decode(message.slice(5..))?.route;
        // Only the first message of a pipeline has a route.
        if route.is_some_and(|route| route.shard.is_none()) {
            self.met.fetch_add(1, Ordering::Relaxed);
            return Err("a call of the metadata group is lost".into());
        }
        Ok(message)
    }

    fn without_metadata(&self, message: Bytes) -> Result<Bytes, Error> {
        let mut beats = pb::RaftCalls::decode(message.slice(5..))?;
        let all = beats.calls.len();
        beats.calls.retain(|beat| {
            let route = beat.call.as_ref().and_then(|call| call.route.as_ref());
            route.is_none_or(|route| route.shard.is_some())
        });
        let lost = all - beats.calls.len();
        if lost == 0 {
            return Ok(message);
        }
        self.met.fetch_add(lost as u64, Ordering::Relaxed);
        let mut kept = BytesMut::with_capacity(5 + beats.encoded_len());
        kept.put_u8(0);
        kept.put_u32(u32::try_from(beats.encoded_len())?);
        beats.encode(&mut kept)?;
        Ok(kept.freeze())
    }
}

impl Body for FilteredBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let this = self.get_mut();
        loop {
            if let Some(message) = this.ready.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            match ready!(Pin::new(&mut this.from).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        this.read.extend_from_slice(&data);
                        if let Err(lost) = this.filter_messages() {
                            return Poll::Ready(Some(Err(lost)));
                        }
                    }
                    Err(other) => return Poll::Ready(Some(Ok(other))),
                },
                Some(Err(why)) => return Poll::Ready(Some(Err(why.into()))),
                None => return Poll::Ready(None),
            }
        }
    }
}

/// An executor whose tasks are cancelled when their connection ends.
#[derive(Clone)]
struct ConnectionExecutor(CancellationToken);

impl<F> hyper::rt::Executor<F> for ConnectionExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, task: F) {
        let ended = self.0.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = ended.cancelled() => {}
                () = task => {}
            }
        });
    }
}
