//! Connects clients to the simulated network and clock.

use std::sync::Arc;

use fanfare_client::{Connector, Endpoints, FixedToken, Machine};
use fanfare_host::SeededRng;
use fanfare_workload::Node;
use tokio_util::task::TaskTracker;

use crate::clock::SimClock;
use crate::net::SimConnector;
use crate::place::{EDGE, GRPC};

/// Returns a connector for the calling host.
pub fn connector() -> Arc<dyn Connector> {
    Arc::new(SimConnector)
}

/// Creates a client's `Machine` on the calling host.
pub fn machine(seed: u64) -> Machine {
    Machine {
        clock: Arc::new(SimClock::default()),
        chance: Arc::new(SeededRng::new(seed)),
        connector: connector(),
        tasks: TaskTracker::new(),
        tokens: Arc::new(FixedToken::default()),
    }
}

/// Returns the addresses of the node with this name.
pub fn node(name: &str) -> Node {
    Node {
        edge: format!("{name}:{EDGE}"),
        grpc: format!("{name}:{GRPC}"),
    }
}

/// Returns the addresses of a node for the client library.
pub fn endpoints(name: &str) -> Endpoints {
    node(name).endpoints("http")
}
