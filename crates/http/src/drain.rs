//! Reads and discards the part of a request body that the service leaves unread.
//!
//! If a connection closes while the client is still sending, the response can be lost in a TCP
//! reset, and a proxy concludes that the node is down. The rest of the body is therefore drained,
//! within limits, and beyond those the connection lingers before it closes. This wraps every body,
//! so that no route can forget it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use fanfare_host::TaskOrigin;
use http::header::{CONNECTION, EXPECT};
use http::{HeaderValue, Request, Response, Version};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use tokio::sync::oneshot;

use crate::context::{ListenerContext, millis};

/// Maximum number of bytes drained from one request: twice the largest allowed request.
const MAX_DRAIN_BYTES: u64 = 16 << 20;
/// Maximum time spent draining one request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// A response that is ready before its request has been read is sent anyway once the body has
/// paused for this long.
const BODY_PAUSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Drains the request bodies of one connection.
pub(crate) struct BodyDrain {
    context: Arc<ListenerContext>,
    /// Set once a body could not be drained, so that the client may still be sending.
    unread: AtomicBool,
}

impl BodyDrain {
    pub(crate) fn new(context: Arc<ListenerContext>) -> Self {
        let unread = AtomicBool::new(false);
        Self { context, unread }
    }

    /// Returns true if a body was left unread, so that the connection must linger before it closes.
    pub(crate) fn unread(&self) -> bool {
        self.unread.load(Ordering::Relaxed)
    }
}

/// Calls `service` and drains what it leaves of the request body.
///
/// Over HTTP/1.1 the response waits until the request has been read, because proxies stop sending
/// once they see a response. HTTP/2 carries both at the same time.
pub(crate) async fn respond<F, E>(
    drain: &Arc<BodyDrain>,
    request: Request<Incoming>,
    service: impl FnOnce(Request<Body>) -> F,
) -> Result<Response<Body>, E>
where
    F: Future<Output = Result<Response<Body>, E>>,
{
    if request.body().is_end_stream() {
        return service(request.map(Body::new)).await;
    }
    let full_duplex = request.version() >= Version::HTTP_2;
    let expects_continue = request.headers().contains_key(EXPECT);
    let (return_to, returned) = oneshot::channel();
    let progress = Arc::new(Progress {
        started: AtomicBool::new(false),
        last_ms: AtomicU64::new(millis(drain.context.clock.now())),
    });
    let track = |body| TrackedBody {
        body: Some(body),
        return_to: Some(return_to),
        progress: Arc::clone(&progress),
        drain: Arc::clone(drain),
    };
    let mut response = service(request.map(|body| Body::new(track(body)))).await?;
    let tracker = BodyTracker {
        returned,
        progress,
        drain,
    };
    if full_duplex {
        tracker.read_in_background();
    } else if !tracker.read(expects_continue).await {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    Ok(response)
}

struct Progress {
    /// Set once the service has polled the body, which makes hyper send `100 Continue` if the
    /// client expects it.
    started: AtomicBool,
    /// Monotonic time at which the request or its latest frame arrived, in milliseconds.
    last_ms: AtomicU64,
}

/// The request body that the service sees. Dropping it returns the unread rest for draining.
struct TrackedBody {
    body: Option<Incoming>,
    return_to: Option<oneshot::Sender<Incoming>>,
    progress: Arc<Progress>,
    drain: Arc<BodyDrain>,
}

impl hyper::body::Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        this.progress.started.store(true, Ordering::Relaxed);
        let frame = ready!(Pin::new(body).poll_frame(cx));
        match frame {
            Some(Ok(_)) => {
                let now = millis(this.drain.context.clock.now());
                this.progress.last_ms.store(now, Ordering::Relaxed);
            }
            // There is nothing left to drain.
            None | Some(Err(_)) => this.body = None,
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let ended = SizeHint::with_exact(0);
        self.body.as_ref().map_or(ended, Incoming::size_hint)
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        let Some(rest) = self.body.take().filter(|body| !body.is_end_stream()) else {
            return;
        };
        let return_to = self.return_to.take();
        let unclaimed = match return_to {
            Some(return_to) => return_to.send(rest).err(),
            None => Some(rest),
        };
        if let Some(rest) = unclaimed {
            self.drain.read_in_background(rest);
        }
    }
}

/// Receives the unread rest of a [`TrackedBody`].
struct BodyTracker<'a> {
    returned: oneshot::Receiver<Incoming>,
    progress: Arc<Progress>,
    drain: &'a Arc<BodyDrain>,
}

impl BodyTracker<'_> {
    /// Waits until the service or the drain has read the request. Returns false if the connection
    /// cannot be reused.
    async fn read(mut self, expects_continue: bool) -> bool {
        loop {
            let last_ms = self.progress.last_ms.load(Ordering::Relaxed);
            let deadline = Duration::from_millis(last_ms).saturating_add(BODY_PAUSE_TIMEOUT);
            // The async block delays creating the timer until it is needed.
            let pause = async { self.drain.context.clock.sleep_until(deadline).await };
            tokio::select! { biased;
                returned = &mut self.returned => return match returned {
                    // Without `100 Continue`, the client may send either the body or its next
                    // request, and the two cannot be told apart.
                    Ok(_) if expects_continue && !self.progress.started.load(Ordering::Relaxed) => {
                        self.drain.give_up()
                    }
                    Ok(rest) => self.drain.read(rest).await,
                    Err(_) => true,
                },
                () = pause => if self.progress.last_ms.load(Ordering::Relaxed) == last_ms {
                    return true;
                }
            }
        }
    }

    /// Drains the body in a task of its own, so that the response need not wait.
    fn read_in_background(mut self) {
        self.returned.close();
        if let Ok(rest) = self.returned.try_recv() {
            self.drain.read_in_background(rest);
        }
    }
}

impl BodyDrain {
    /// Reads and discards `rest`. Returns true if it ended within the limits.
    async fn read(&self, mut rest: Incoming) -> bool {
        let mut left = MAX_DRAIN_BYTES;
        if rest.size_hint().lower() > left {
            return self.give_up();
        }
        let mut deadline = self.context.clock.sleep(DRAIN_TIMEOUT);
        loop {
            let frame = tokio::select! { biased;
                () = &mut deadline => return self.give_up(),
                frame = rest.frame() => frame,
            };
            let size = match frame {
                None => return true,
                Some(Err(_)) => return self.give_up(),
                Some(Ok(frame)) => frame.data_ref().map_or(0, Bytes::len) as u64,
            };
            match left.checked_sub(size) {
                Some(less) => left = less,
                None => return self.give_up(),
            }
        }
    }

    fn give_up(&self) -> bool {
        self.unread.store(true, Ordering::Relaxed);
        false
    }

    fn read_in_background(self: &Arc<Self>, rest: Incoming) {
        let this = Arc::clone(self);
        let reading = Box::pin(async move { _ = this.read(rest).await });
        let reading = self.context.clients.wrap(TaskOrigin::Spawner, reading);
        let ListenerContext { tracker, abort, .. } = &*self.context;
        tracker.spawn(abort.clone().run_until_cancelled_owned(reading));
    }
}

#[cfg(test)]
mod tests;
