//! Tests of a node that is still starting: it can be stopped promptly at any step, and it asks
//! early clients to retry.

mod holding;
mod network;
mod old_cluster;

use std::io;

use fanfare_core::code::{Code, Outcome};
use fanfare_core::message::{ContentType, Draft};
use fanfare_core::readiness::Reason;
use fanfare_core::rule::RuleLayer;
use fanfare_host::simulated::{InlineDisk, Machine, Network, PausedClock};
use fanfare_host::{
    Clock as _, Connector as _, Disk, Faults, FaultyDisk, Listener, MemDisk, Operation, RealClock,
    RealDisk, SeededRng, StallGuard, Tasks, VolatileDisk,
};
use fanfare_rpc::client::{ClientSettings, PublicClient};
use fanfare_rpc::received::CallError;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::testing;

/// Maximum duration of a shutdown that has nothing to wait for.
const PROMPT_STOP: Duration = Duration::from_millis(500);
const GRACE: Duration = Duration::from_secs(10);
/// Far longer than any step of a test takes.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The latency of the network and of disks.
const LATENCY: Duration = Duration::from_millis(1);

/// A node with the machine and the disk that lose power when its process ends.
struct Process {
    node: Node,
    machine: Machine,
    disk: VolatileDisk,
}

impl Process {
    /// Stops the node and returns how long that took.
    async fn stopped(self) -> Duration {
        let clock = RealClock::new();
        self.node.shutdown(GRACE).await;
        self.machine.power_off();
        self.disk.kill();
        clock.now()
    }
}

fn listen(machine: &Machine) -> Box<dyn Listener> {
    machine.listen(([127, 0, 0, 1], 0).into()).unwrap()
}

fn deps(machine: &Machine, disk: impl Disk) -> Deps {
    Deps {
        clock: Arc::new(PausedClock::starting_at(1_790_000_000_000)),
        rng: Arc::new(SeededRng::new(7)),
        disk: Arc::new(disk),
        connector: Arc::new(machine.clone()),
        listeners: Listeners {
            edge: listen(machine),
            grpc: listen(machine),
            peer: listen(machine),
            ops: listen(machine),
        },
    }
}

async fn start(network: &Network, disk: &MemDisk, seeds: Vec<String>, mode: Mode) -> Process {
    let config = Config {
        seeds,
        ..testing::config()
    };
    let machine = network.machine();
    let disk = VolatileDisk::new(Arc::new(InlineDisk::new(disk.clone(), LATENCY)));
    let node = Node::start(config, deps(&machine, disk.clone()), mode);
    Process {
        node: node.await.unwrap(),
        machine,
        disk,
    }
}

/// Starts an empty node, and returns it with its seed, which never responds.
async fn start_with_a_silent_seed() -> (Process, Box<dyn Listener>) {
    let network = Network::new(LATENCY);
    let seed = listen(&network.machine());
    let seeds = vec![seed.local_addr().unwrap().to_string()];
    let process = start(&network, &MemDisk::new(), seeds, Mode::default()).await;
    (process, seed)
}

/// Returns the raw response to a `GET` request.
async fn get(from: &Machine, listener: &str, path: &str) -> String {
    let mut stream = from.connect(listener).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    let read = stream.read_to_string(&mut response);
    let read = tokio::time::timeout(TEST_TIMEOUT, read).await;
    read.unwrap_or_else(|_| panic!("{path}: no response"))
        .unwrap();
    response
}

/// Stops a node after `step` steps of its startup. Returns true if startup had completed by then.
async fn stopped_at(step: u32, network: &Network, disk: &MemDisk) -> bool {
    let (steps, mut taken) = watch::channel(0_u32);
    // No failure is injected. The hook only counts the steps of startup.
    let fail_points = FailPoints::new(move |at| {
        if at.file().ends_with("node/mod.rs") {
            steps.send_modify(|steps| *steps += 1);
        }
        false
    });
    let mode = Mode {
        init: Some(2),
        fail_points,
        ..Mode::default()
    };
    let process = start(network, disk, Vec::new(), mode).await;
    let is_up = tokio::select! { biased;
        ready = process.node.ready() => {
            ready.map_err(|fatal| fatal.0).unwrap();
            true
        }
        taken = taken.wait_for(|taken| *taken >= step) => taken.is_err(),
    };
    let took = process.stopped().await;
    assert!(took < PROMPT_STOP, "{took:?} after {step} steps");
    is_up
}

#[tokio::test(start_paused = true)]
async fn a_node_can_be_stopped_at_every_step_of_its_first_start() {
    let mut step = 1;
    while !stopped_at(step, &Network::new(LATENCY), &MemDisk::new()).await {
        step += 1;
    }
    assert!(step > 10, "{step} steps");
}

#[tokio::test(start_paused = true)]
async fn a_node_can_be_stopped_at_every_step_of_a_later_start() {
    let (network, disk) = (Network::new(LATENCY), MemDisk::new());
    let mut step = 1;
    while !stopped_at(step, &network, &disk).await {
        step += 1;
    }
    // The interrupted startup resumes and completes.
    assert!(stopped_at(u32::MAX, &network, &disk).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_waits_for_its_cluster_can_be_stopped() {
    let (process, seed) = start_with_a_silent_seed().await;
    let seed_address = seed.local_addr().unwrap().to_string();
    let ready = process.node.ready();
    let waits = tokio::time::timeout(Duration::from_secs(60), ready).await;
    assert!(waits.is_err(), "it has no cluster");
    // That seed may have a cluster, and creating another would split the nodes.
    let why = process.node.health().explain().unwrap_err();
    let whom = format!("cannot reach {seed_address}: if they have one");
    assert!(why.contains(&whom), "{why}");
    // Clients get the same advice, but without the addresses of other nodes.
    let edge = process.node.addresses().edge.clone();
    let response = get(&process.machine, &edge, "/v1/poll?topic=news").await;
    assert!(response.contains("\"field\":\"cluster\""), "{response}");
    assert!(
        response.contains("fanfare cluster init") && !response.contains(&seed_address),
        "{response}"
    );
    let took = process.stopped().await;
    assert!(took < PROMPT_STOP, "{took:?}");
}

/// Otherwise its last write could overwrite what another process has written since.
#[tokio::test(start_paused = true)]
async fn a_node_whose_log_does_not_close_keeps_its_directory_locked() {
    let (dir, faults) = (tempfile::tempdir().unwrap(), Faults::default());
    let config = Config {
        data: dir.path().into(),
        ..testing::config()
    };
    // Only a real directory can be locked.
    let disk = FaultyDisk::new(Arc::new(InlineDisk::new(RealDisk, LATENCY)), faults.clone());
    let deps = deps(&Network::new(LATENCY).machine(), disk);
    let mode = Mode {
        init: Some(1),
        ..Mode::default()
    };
    let node = Node::start(config, deps, mode).await.unwrap();
    node.ready().await.map_err(|fatal| fatal.0).unwrap();
    // This is longer than any shutdown deadline.
    faults.slow(Operation::Sync, Duration::from_secs(3_600));
    node.shutdown(GRACE).await;
    let other = RealDisk.lock(dir.path(), true);
    let refused = other.expect_err("the directory is not locked").kind();
    assert_eq!(refused, io::ErrorKind::WouldBlock);
}

#[tokio::test(start_paused = true)]
async fn a_starting_node_asks_clients_to_retry() {
    let (process, _seed) = start_with_a_silent_seed().await;
    let client = PublicClient::connect(
        &process.node.addresses().grpc,
        Arc::new(process.machine.clone()),
        Tasks::default(),
        ClientSettings::default(),
    );
    let client = client.unwrap();
    let refusal = |error: CallError| {
        let CallError::Refused(refusal) = error else {
            panic!("{error:?}");
        };
        refusal
    };
    let pattern = "a.>".parse().unwrap();
    let changed = client.put_rule(&pattern, RuleLayer::default().into()).await;
    let changed = refusal(changed.unwrap_err());
    let overview = refusal(client.overview().await.unwrap_err());
    let draft = Draft::new("a".parse().unwrap(), ContentType::default(), "hi");
    let published = refusal(client.publish(draft, GRACE).await.unwrap_err());
    for response in [&changed, &overview, &published] {
        assert_eq!(response.code, Code::NotReady);
        assert_eq!(response.retry_after_ms, Some(1_000));
    }
    assert_eq!(published.outcome, Outcome::NotPlaced);
    process.stopped().await;
}

/// Returns a disk that blocks the thread that creates a file until the guard is dropped. Paused
/// time would stand still meanwhile.
fn disk_stalled_in_real_time() -> (FaultyDisk, StallGuard) {
    let faults = Faults::default();
    let hung = faults.hold(Operation::Create);
    (FaultyDisk::new(Arc::new(MemDisk::new()), faults), hung)
}

#[tokio::test]
async fn a_recovering_node_is_live_but_not_ready() {
    let (disk, hung) = disk_stalled_in_real_time();
    let machine = Network::new(LATENCY).machine();
    let deps = deps(&machine, disk);
    let Addresses { edge, ops, .. } = deps.listeners.addresses().unwrap();
    let config = testing::config();
    let requests = async {
        let lives = get(&machine, &ops, "/healthz").await;
        assert!(lives.ends_with("\r\n\r\nok\n"), "{lives}");
        let why = format!("\r\n\r\nnot ready: {}\n", Reason::Recovering);
        for (listener, path) in [(&ops, "/readyz"), (&edge, "/v1/ready")] {
            let ready = get(&machine, listener, path).await;
            assert!(
                ready.starts_with("HTTP/1.1 503 ") && ready.ends_with(&why),
                "{ready}"
            );
        }
        // Requests for other paths wait until recovery has finished.
        let counts = get(&machine, &ops, "/metrics");
        let ((), counts) = tokio::join!(async { drop(hung) }, counts);
        assert!(counts.contains("fanfare_ready 0"), "{counts}");
    };
    let (node, ()) = tokio::join!(Node::start(config, deps, Mode::default()), requests);
    node.unwrap().shutdown(GRACE).await;
}
