//! Chooses the node for an admin request: the first that responds to a ping. A node that hangs
//! still accepts connections, and a change sent to it would have an unknown outcome.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fanfare_host::{Clock, within};
use fanfare_rpc::client::PublicClient;
use fanfare_rpc::received::CallError;
use fanfare_types::code::Advice;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::FuturesUnordered;

use crate::machine::authorize;
use crate::server_error::{AdminError, admin_error};

/// The delay before the next node is pinged as well.
const PING_STAGGER: Duration = Duration::from_millis(100);
/// How long to wait for other nodes once one has responded that it cannot help.
const LATE_NODE_TIMEOUT: Duration = Duration::from_millis(700);
/// The timeout for the first response to a ping.
const FIRST_PING_TIMEOUT: Duration = Duration::from_secs(4);

/// The clients of all nodes, in the order in which they are tried.
pub(crate) struct Failover {
    clients: Vec<PublicClient>,
    /// The index of the node that responded last, which is tried first.
    first: AtomicUsize,
}

type Ping = BoxFuture<'static, (usize, Result<(), AdminError>)>;

impl Failover {
    pub(crate) fn new(clients: Vec<PublicClient>) -> Self {
        Self {
            clients,
            first: AtomicUsize::new(0),
        }
    }

    /// Runs `call` on the first node that responds and does not redirect it. If none does, returns
    /// the most informative error.
    pub(crate) async fn call_first_responsive<T>(
        &self,
        clock: &dyn Clock,
        authorization: Option<&str>,
        call: &impl AsyncFn(PublicClient) -> Result<T, CallError>,
    ) -> Result<T, AdminError> {
        let clients = self
            .clients
            .iter()
            .map(|client| authorize(client.clone(), authorization));
        let clients = clients.collect::<Result<Vec<_>, _>>()?;
        let first = self.first.load(Ordering::Relaxed);
        let count = clients.len();
        let mut left = (0..count).map(|n| (first + n) % count.max(1));
        let mut pings: FuturesUnordered<Ping> = FuturesUnordered::new();
        let mut best_error = AdminError::Unreachable("there is no gRPC address".to_owned());
        let mut end = clock.now().saturating_add(FIRST_PING_TIMEOUT);
        let mut next = clock.now();
        loop {
            let (at, ping) = tokio::select! { biased;
                Some(result) = pings.next() => result,
                () = clock.sleep_until(next) => {
                    match left.next() {
                        Some(at) => {
                            pings.push(ping(at, clients[at].clone()));
                            next = clock.now().saturating_add(PING_STAGGER);
                        }
                        None if pings.is_empty() => return Err(best_error),
                        None if clock.now() >= end => {
                            return Err(more_informative(best_error, AdminError::Unreachable(NO_RESPONSE.to_owned())));
                        }
                        None => next = end,
                    }
                    continue;
                }
            };
            let done = match ping {
                Ok(()) => call(clients[at].clone()).await.map_err(admin_error),
                Err(why) => Err(why),
            };
            match done {
                Ok(response) => {
                    self.first.store(at, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(why) if should_try_next(&why) => {
                    if let AdminError::Refused(_) = why {
                        end = end.min(clock.now().saturating_add(LATE_NODE_TIMEOUT));
                    }
                    best_error = more_informative(best_error, why);
                    next = clock.now();
                }
                Err(why) => return Err(why),
            }
        }
    }
}

const NO_RESPONSE: &str =
    "it accepts connections but does not answer: it may be overloaded or stuck";

/// Pings a node with the cheapest request. Any response counts, except one that sends the client
/// elsewhere.
fn ping(at: usize, client: PublicClient) -> Ping {
    async move {
        let ping = match client.sample(&[]).await.map_err(admin_error) {
            // A ping changes nothing, so a lost response only means that the node is unreachable.
            Err(AdminError::NoAnswer(why)) => Err(AdminError::Unreachable(why)),
            Err(why) if should_try_next(&why) => Err(why),
            Ok(_) | Err(_) => Ok(()),
        };
        (at, ping)
    }
    .boxed()
}

/// Completes if a node does not respond to a ping in time, and otherwise never.
pub(crate) async fn wait_until_unresponsive(
    clock: &dyn Clock,
    client: &PublicClient,
    timeout: Duration,
) {
    if within(clock, timeout, client.sample(&[])).await.is_some() {
        std::future::pending().await
    }
}

/// Returns whether another node may succeed after this error.
fn should_try_next(why: &AdminError) -> bool {
    match why {
        AdminError::Unreachable(_) => true,
        AdminError::Refused(error) => error.advice() == Advice::Reroute,
        AdminError::NoAnswer(_) => false,
    }
}

/// Returns the more informative error: a running node's refusal wins over an unreachable node.
fn more_informative(before: AdminError, now: AdminError) -> AdminError {
    match (&before, &now) {
        (AdminError::Refused(_), AdminError::Unreachable(_)) => before,
        _ => now,
    }
}
