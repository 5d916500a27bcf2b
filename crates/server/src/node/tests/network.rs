//! Nodes on a simulated network that keep their addresses, so that a test can restart them.

use std::net::SocketAddr;

use super::*;

/// Returns the address of a node's port. `port` counts the edge, gRPC, peer and ops ports from 0.
pub(super) fn address(node: u16, port: u16) -> SocketAddr {
    ([127, 0, 0, 1], 2_000 + 10 * node + port).into()
}

pub(super) fn peer(node: u16) -> String {
    address(node, 2).to_string()
}

/// The machines of a test, which have one wall clock.
pub(super) struct Site {
    pub(super) network: Network,
    clock: PausedClock,
}

impl Site {
    pub(super) fn new() -> Self {
        Self {
            network: Network::new(LATENCY),
            clock: PausedClock::starting_at(1_790_000_000_000),
        }
    }

    /// Starts the node with this number. Its log is read after `disk_latency` or more.
    pub(super) fn start_slowly(
        &self,
        node: u16,
        (disk, disk_latency): (&MemDisk, Duration),
        config: Config,
        mode: Mode,
    ) -> impl Future<Output = Process> + use<> {
        let machine = self.network.machine();
        let disk = VolatileDisk::new(Arc::new(InlineDisk::new(disk.clone(), disk_latency)));
        let listen = |port| machine.listen(address(node, port)).unwrap();
        let now = self.clock.wall_ms();
        let deps = Deps {
            clock: Arc::new(PausedClock::starting_at(now)),
            rng: Arc::new(SeededRng::new(now + u64::from(node))),
            disk: Arc::new(disk.clone()),
            connector: Arc::new(machine.clone()),
            listeners: Listeners {
                edge: listen(0),
                grpc: listen(1),
                peer: listen(2),
                ops: listen(3),
            },
        };
        async move {
            Process {
                node: Node::start(config, deps, mode).await.unwrap(),
                machine,
                disk,
            }
        }
    }

    pub(super) async fn start(
        &self,
        node: u16,
        disk: &MemDisk,
        config: Config,
        mode: Mode,
    ) -> Process {
        self.start_slowly(node, (disk, LATENCY), config, mode).await
    }
}

/// Returns the configuration of the node with this number.
pub(super) fn config(node: u16, seeds: &[u16]) -> Config {
    Config {
        name: format!("n{node}"),
        seeds: seeds.iter().copied().map(peer).collect(),
        peer: crate::config::Peer {
            listen: address(node, 2),
            ..testing::config().peer
        },
        ..testing::config()
    }
}

/// Returns the mode of a node that creates a cluster by itself.
pub(super) fn founding() -> Mode {
    Mode {
        init: Some(1),
        ..Mode::default()
    }
}

/// Sends a request without a body, and returns the raw response and how long it took.
pub(super) async fn send(site: &Site, to: SocketAddr, line: &str) -> (String, Duration) {
    let (clock, machine) = (RealClock::new(), site.network.machine());
    let mut stream = machine.connect(&to.to_string()).await.unwrap();
    let head = "Host: localhost\r\nConnection: close\r\nContent-Length: 0";
    let request = format!("{line} HTTP/1.1\r\n{head}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    let read = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_string(&mut response));
    read.await.unwrap().unwrap();
    (response, clock.now())
}
