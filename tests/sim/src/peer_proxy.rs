//! A proxy in front of a node's peer listener. It can drop the calls of the metadata group, or all
//! responses, while the network itself is healthy.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fanfare_host::Listener;
use fanfare_workload::peer_calls;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use turmoil::net::TcpStream;

use crate::place::PEER;

pub use peer_calls::Rule;

/// The proxy for one node, which persists across restarts.
pub struct PeerProxy {
    now: Mutex<Now>,
    met: Arc<AtomicU64>,
}

#[derive(Clone)]
struct Now {
    rule: Rule,
    /// The node whose calls the rule applies to, or `None` for all nodes.
    of: Option<String>,
    /// Closes the connections that were made under this rule.
    over: CancellationToken,
}

impl Default for PeerProxy {
    fn default() -> Self {
        Self {
            now: Mutex::new(Now::new(Rule::Whole, None)),
            met: Arc::default(),
        }
    }
}

impl Now {
    fn new(rule: Rule, of: Option<String>) -> Self {
        let over = CancellationToken::new();
        Self { rule, of, over }
    }
}

impl PeerProxy {
    /// Closes all connections, and applies `rule` to new ones from the node `of`, or from all
    /// nodes.
    pub fn set(&self, rule: Rule, of: Option<String>) {
        let mut now = self.now.lock();
        let before = std::mem::replace(&mut *now, Now::new(rule, of));
        before.over.cancel();
    }

    /// Returns the number of calls and responses that were dropped.
    pub fn met(&self) -> u64 {
        self.met.load(Ordering::Relaxed)
    }

    /// Serves on the calling host until that host stops.
    pub(crate) async fn serve(self: Arc<Self>, listener: impl Listener) -> std::io::Result<()> {
        loop {
            let (caller, from) = listener.accept().await?;
            let Now { rule, of, over } = self.now.lock().clone();
            let caller_is = turmoil::reverse_lookup(from.ip());
            let meant = of.is_none() || of == caller_is;
            let rule = if meant { rule } else { Rule::Whole };
            let met = Arc::clone(&self.met);
            tokio::spawn(async move {
                // An error means that no node is running here.
                let Ok(callee) = TcpStream::connect((Ipv4Addr::LOCALHOST, PEER)).await else {
                    return;
                };
                tokio::select! { biased;
                    () = over.cancelled() => {}
                    ended = peer_calls::carry(caller, callee, rule, met) => {
                        tracing::trace!(?ended, "a connection between nodes");
                    }
                }
            });
        }
    }
}
