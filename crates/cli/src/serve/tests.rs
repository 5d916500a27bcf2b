//! Tests that a node exits when it has to, even if its disk hangs or clients are waiting.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use fanfare_host::{Disk, Faults, FaultyDisk, Operation, RealDisk};

use super::*;

/// A timeout that is far longer than anything here takes.
const TIMEOUT: Duration = Duration::from_secs(60);

fn config(dir: &Path) -> Config {
    let mut config = Config {
        cluster: "test".to_owned(),
        name: "n1".to_owned(),
        data: dir.to_path_buf(),
        insecure_open: true,
        ..Config::default()
    };
    config.edge.listen.set_port(0);
    config.grpc.listen.set_port(0);
    config.peer.listen.set_port(0);
    config.ops.listen.set_port(0);
    config.log.segment = 1 << 20;
    config
}

/// A thread that runs a node as `fanfare serve` does.
struct Process {
    listening: mpsc::Receiver<Addresses>,
    ended: mpsc::Receiver<Result<(), Failure>>,
}

impl Process {
    /// Starts a node, which is told to stop once `stop` returns true.
    fn start(dir: &Path, disk: Arc<dyn Disk>, stop: impl Fn() -> bool + Send + 'static) -> Self {
        let config = config(dir);
        let (announce, listening) = mpsc::channel();
        let (ends, ended) = mpsc::channel();
        thread::spawn(move || {
            let node = async move {
                let stopped = async {
                    while !stop() {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                };
                let real = Deps::real(&config).await.map_err(|error| usage(&error))?;
                let deps = Deps { disk, ..real };
                let mode = Mode {
                    init: Some(1),
                    ..Mode::default()
                };
                let listening = |at: &Addresses| announce.send(at.clone()).unwrap();
                let hangup = Hangups::listen()?;
                run_node(stopped, hangup, config, deps, mode, listening).await
            };
            let ended = runtime::run(&mut Builder::new_multi_thread(), node);
            ends.send(ended.unwrap()).unwrap();
        });
        Self { listening, ended }
    }

    fn end(&self) -> Result<(), Failure> {
        self.ended.recv_timeout(TIMEOUT).expect("the process hangs")
    }
}

#[test]
fn a_node_prints_its_bound_and_advertised_addresses() {
    let bound = Addresses {
        peer: "127.0.0.1:28105".to_owned(),
        edge: "127.0.0.1:8080".to_owned(),
        ..Addresses::default()
    };
    let advertised = Addresses {
        peer: "127.0.0.1:28150".to_owned(),
        ..bound.clone()
    };
    let line = line(&bound, &advertised, ["http", "https"]);
    let peer = "peer 127.0.0.1:28105 (advertised as 127.0.0.1:28150)";
    assert!(
        line.contains(peer)
            && line.contains("edge http://127.0.0.1:8080  ")
            && line.contains("ops https://"),
        "{line}"
    );
}

/// Publishes a message, and returns true if it was acknowledged.
fn publish(mut edge: TcpStream) -> bool {
    let request = "POST /v1/publish?topic=a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\
                   Connection: close\r\n\r\nhi";
    let mut response = String::new();
    // A node that exits resets the connection.
    edge.write_all(request.as_bytes()).ok();
    edge.read_to_string(&mut response).ok();
    response.starts_with("HTTP/1.1 200")
}

fn wait(until: impl Fn() -> bool) {
    while !until() {
        thread::yield_now();
    }
}

/// Returns true if the directory is still locked, which it stays until the process exits.
fn is_locked(dir: &Path) -> bool {
    let refused = RealDisk.lock(dir, true).map_err(|error| error.kind());
    matches!(refused, Err(ErrorKind::WouldBlock))
}

#[test]
fn a_node_exits_on_disk_failure_even_if_another_call_hangs() {
    let dir = tempfile::tempdir().unwrap();
    let (of_log, of_renewals) = (Faults::default(), Faults::default());
    // The sync that fails must not be the one that creates the next segment.
    let disk = FaultyDisk::of(Arc::new(RealDisk), "0000000001.wal", of_log.clone());
    let disk = FaultyDisk::of(Arc::new(disk), "renewed", of_renewals.clone());
    let node = Process::start(dir.path(), Arc::new(disk), || false);
    let at = node.listening.recv_timeout(TIMEOUT).unwrap();
    let connect = || TcpStream::connect(&at.edge).unwrap();
    wait(|| publish(connect()));
    // A running node renews its directory every few seconds.
    let hung = of_renewals.hold(Operation::Create);
    let before = of_renewals.count(Operation::Create);
    wait(|| of_renewals.count(Operation::Create) > before);

    // A write of the node's own may hit the failure first, which closes the port.
    let edge = connect();
    of_log.fail(Operation::Sync, 1, ErrorKind::Other);
    assert!(!publish(edge), "nothing is acked that is not on the disk");
    let failure = node.end().unwrap_err();
    assert!(failure.text().contains("the node stops"), "{failure:?}");
    assert_eq!(
        format!("{:?}", failure.exit_code()),
        format!("{:?}", ExitCode::from(1))
    );
    assert!(is_locked(dir.path()));
    drop(hung);
}

#[test]
fn a_node_stops_on_request_even_if_it_cannot_read_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let faults = Faults::default();
    let hung = faults.hold(Operation::Create);
    let disk = FaultyDisk::new(Arc::new(RealDisk), faults.clone());
    let hangs = move || faults.count(Operation::Create) > 0;
    let node = Process::start(dir.path(), Arc::new(disk), hangs);
    node.end().unwrap();
    assert!(is_locked(dir.path()), "its last write may still complete");
    drop(hung);
}
