//! The delays of `--distant`, which last for a whole run: those of nodes in the zones of one region,
//! on disks behind a network.
//!
//! Every packet that crosses the peers' bridge waits in a netfilter queue. Unlike a proxy, that keeps
//! resets, drops and refused connections as they are, so the faults work as in any other run. Unlike
//! `netem`, it needs no module that some kernels lack.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wire::http;

use super::cluster::Cluster;
use super::docker::run;
use super::links::PORT;
use super::network::PEERS;

const ROUND_TRIP: Duration = Duration::from_millis(2);
/// The time that tests/chaos/chaosfs.c adds to each sync.
pub(super) const SYNC_MS: u64 = 3;
const QUEUE: u16 = 1;
/// Enough connections that one of them is not slowed down by a busy CPU.
const PROBES: usize = 10;

/// Delays all packets between nodes until this process exits, and returns the round trip that a
/// node then measures.
pub(super) async fn begin(cluster: &Cluster) -> Result<Duration> {
    queue::start().context("delaying packets needs a kernel with NFQUEUE")?;
    std::fs::write("/proc/sys/net/bridge/bridge-nf-call-iptables", "1")
        .context("delaying packets needs the kernel module br_netfilter")?;
    let rule =
        format!("-w -t mangle -A FORWARD -s {PEERS} -d {PEERS} -j NFQUEUE --queue-num {QUEUE}");
    run("iptables", &Vec::from_iter(rule.split(' '))).await?;
    let mut shortest = Duration::MAX;
    for _ in 0..PROBES {
        shortest = shortest.min(time_to_connect(cluster).await?);
    }
    ensure!(
        shortest >= ROUND_TRIP,
        "a round trip takes only {shortest:?}"
    );
    Ok(shortest)
}

/// Returns the mean time of the syncs of a node's log.
pub(super) async fn sync_time(cluster: &Cluster) -> Result<Duration> {
    let url = "http://127.0.0.1:9100/metrics";
    let curl = ["curl", "-s", "--noproxy", "*", url];
    let metrics = http::metrics(&cluster.nodes[0].inside(&curl).await?);
    let part = |part| {
        let value = metrics.get(&format!("fanfare_log_sync_seconds_{part}"));
        value.context("no metric times the syncs")
    };
    let mean = Duration::try_from_secs_f64(part("sum")? / part("count")?)?;
    ensure!(
        mean >= Duration::from_millis(SYNC_MS),
        "a sync takes only {mean:?}"
    );
    Ok(mean)
}

async fn time_to_connect(cluster: &Cluster) -> Result<Duration> {
    let url = format!("http://{}:{PORT}/", cluster.nodes[1].peer);
    let curl = [
        "curl",
        "-s",
        "--noproxy",
        "*",
        "-o",
        "/dev/null",
        "-w",
        "%{time_connect}",
        &url,
    ];
    let seconds = cluster.nodes[0].inside(&curl).await?;
    Ok(Duration::from_secs_f64(seconds.trim().parse()?))
}

#[cfg(target_os = "linux")]
mod queue {
    use std::collections::VecDeque;
    use std::io;
    use std::time::{Duration, Instant};

    use super::{QUEUE, ROUND_TRIP};

    /// While packets wait, the thread looks for new ones this often. They are late by up to as much.
    const POLL_INTERVAL: Duration = Duration::from_micros(100);
    /// The kernel drops packets beyond this many, which is far more than a millisecond brings.
    const MAX_PACKETS: u32 = 16_384;

    pub(super) fn start() -> io::Result<()> {
        let mut queue = nfq::Queue::open()?;
        queue.bind(QUEUE)?;
        queue.set_copy_range(QUEUE, 0)?;
        queue.set_recv_gso(QUEUE, true)?;
        queue.set_queue_max_len(QUEUE, MAX_PACKETS)?;
        // If this thread ends, the kernel drops all packets between nodes, and the run fails.
        std::thread::spawn(move || delay(queue).expect("the queue of packets works"));
        Ok(())
    }

    fn delay(mut queue: nfq::Queue) -> io::Result<()> {
        let mut waiting: VecDeque<(Instant, nfq::Message)> = VecDeque::new();
        loop {
            while let Some((due, _)) = waiting.front()
                && *due <= Instant::now()
                && let Some((_, mut packet)) = waiting.pop_front()
            {
                packet.set_verdict(nfq::Verdict::Accept);
                queue.verdict(packet)?;
            }
            queue.set_nonblocking(!waiting.is_empty());
            match queue.recv() {
                Ok(packet) => waiting.push_back((Instant::now() + ROUND_TRIP / 2, packet)),
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {
                    std::thread::sleep(POLL_INTERVAL)
                }
                // The kernel has dropped a packet that was waiting, because its container has stopped.
                Err(why)
                    if matches!(
                        why.kind(),
                        io::ErrorKind::NotFound | io::ErrorKind::Interrupted
                    ) => {}
                Err(why) => return Err(why),
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod queue {
    pub(super) fn start() -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}
