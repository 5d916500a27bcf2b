//! Carries out the measurements of tenants that the broker asks for. Only the edge can reach the
//! leaders of all shards.

use std::sync::Arc;

use fanfare_broker::Broker;
use fanfare_core::leader::accounting::{Finding, Order};
use fanfare_edge::Edge;
use futures_util::stream::{FuturesUnordered, StreamExt as _};

/// Runs until it is cancelled. The broker limits how many measurements run at once.
pub(super) async fn run(broker: Arc<Broker>, edge: Arc<Edge>) {
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! { biased;
            order = broker.next_measurement() => running.push(measure(&edge, order)),
            Some((order, finding)) = running.next() => broker.record_measurement(&order, &finding),
        }
    }
}

async fn measure(edge: &Edge, order: Order) -> (Order, Finding) {
    let finding = edge.measure_tenant(&order).await;
    (order, finding)
}
