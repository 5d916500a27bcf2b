//! Connects the broker's `Sender` and the edge's registrations to the `outbound` crate.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use fanfare_broker::Sender;
use fanfare_core::outbound::{GoneDevice, HookRequest, PushEvent, PushRequest, SendResult};
use fanfare_core::push::device::{Provider, PushAddress};
use fanfare_edge::config::PushProviders;
use fanfare_edge::{Edge, PushTrace};
use fanfare_host::{Clock, Connector, TlsConnector};
use fanfare_outbound::client::Network;
use fanfare_outbound::hook::HookClient;
use fanfare_outbound::push::Providers;
use futures_util::future::BoxFuture;

/// A node's clients for other systems. They have no tasks or connections until they are used.
#[derive(Clone)]
pub(crate) struct Outbound {
    /// The machine's connector, without the mutual TLS that nodes use between them.
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) tls: TlsConnector,
    pub(crate) network: Arc<Network>,
    pub(crate) hooks: HookClient,
    pub(crate) providers: Arc<Providers>,
    /// Set once the edge exists, which is built after the broker and keeps it alive.
    edge: Arc<OnceLock<(Weak<Edge>, PushTrace)>>,
    clock: Arc<dyn Clock>,
}

impl Outbound {
    pub(crate) fn new(network: Network) -> Self {
        let network = Arc::new(network);
        Self {
            connector: Arc::clone(&network.connector),
            tls: network.tls.clone(),
            clock: Arc::clone(&network.clock),
            network: Arc::clone(&network),
            hooks: HookClient::new(&network),
            providers: Arc::new(Providers::new(network)),
            edge: Arc::default(),
        }
    }

    pub(crate) fn set_edge(&self, edge: &Arc<Edge>) {
        self.edge
            .get_or_init(|| (Arc::downgrade(edge), edge.push_trace()));
    }

    /// Returns what the edge needs to register devices, or `None` if push is not configured.
    pub(crate) fn push_providers(&self) -> Option<Arc<dyn PushProviders>> {
        match self.providers.is_empty() {
            true => None,
            false => Some(Arc::new(Registrar(Arc::clone(&self.providers)))),
        }
    }
}

impl Sender for Outbound {
    fn post(&self, request: HookRequest) -> BoxFuture<'static, SendResult> {
        let (hooks, wall_ms) = (self.hooks.clone(), self.clock.wall_ms());
        Box::pin(async move {
            let body = fanfare_protocol::hook::body(&request.hook.name, &request.body, wall_ms);
            hooks.send(&request, body.into()).await
        })
    }

    fn max_posts(&self) -> Option<u32> {
        Some(self.hooks.max_requests())
    }

    fn push(&self, request: PushRequest) -> BoxFuture<'static, SendResult> {
        let providers = Arc::clone(&self.providers);
        Box::pin(async move { providers.send(&request).await })
    }

    fn remove(&self, device: GoneDevice) -> BoxFuture<'static, ()> {
        let edge = self.edge.get().and_then(|(edge, _)| edge.upgrade());
        let leaders = edge.map(|edge| edge.leaders());
        Box::pin(async move {
            if let Some(leaders) = leaders {
                // A shard that misses this learns it from the provider at its next push.
                leaders.remove_gone(device).await.ok();
            }
        })
    }

    fn trace(&self, event: &PushEvent) {
        if let Some((_, trace)) = self.edge.get() {
            trace(event);
        }
    }
}

struct Registrar(Arc<Providers>);

impl fmt::Debug for Registrar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Registrar(..)")
    }
}

impl PushProviders for Registrar {
    fn has(&self, provider: Provider) -> bool {
        self.0.has(provider)
    }

    fn web_key(&self) -> Option<String> {
        self.0.web_key()
    }

    fn check(&self, address: &PushAddress) -> Result<(), &'static str> {
        self.0.check(address)
    }
}
