//! Publishes as fast as the nodes ack, and measures what that costs them.

use std::cell::Cell;
use std::time::Instant;

use anyhow::{Result, ensure};
use fanfare_tests::load::print_progress;
use fanfare_tests::process::Processes;
use fanfare_tests::wire::grpc::pb;
use futures_util::future::try_join_all;

use crate::stream::Stream;

/// The messages in flight on a stream. It is refilled in bursts, which share frames and system calls.
const WINDOW: usize = 1_024;
const BURST: usize = 128;

/// Returns the nodes' CPU time for each ack of [`publish_all`] in µs, and prints it as progress.
pub(super) async fn measure_cost(
    name: &str,
    cluster: &Processes,
    count: u64,
    draft: impl Fn(u64) -> pb::Draft,
) -> Result<f64> {
    let (cpu, began) = (cluster.cpu()?, Instant::now());
    let resent = publish_all(cluster, count, draft).await?;
    let rate = count as f64 / began.elapsed().as_secs_f64();
    let cpu_us = cluster.cpu()?.saturating_sub(cpu).as_secs_f64() * 1e6 / count as f64;
    print_progress(format!(
        "{name}: {rate:.0} acks a second, {cpu_us:.1} µs of CPU each, {resent} sent again"
    ));
    Ok(cpu_us)
}

/// Publishes `count` messages through all nodes as fast as they are acked, each made from its
/// number. Returns how many had to be sent again.
pub(super) async fn publish_all(
    cluster: &Processes,
    count: u64,
    draft: impl Fn(u64) -> pb::Draft,
) -> Result<u64> {
    let (next, resent) = (Cell::new(0_u64), Cell::new(0_u64));
    let publish = async |address: &str| {
        let (mut stream, mut unanswered) = (Stream::open(address).await?, 0);
        loop {
            if unanswered <= WINDOW - BURST {
                let first = next.get();
                next.set(count.min(first + BURST as u64));
                for number in first..next.get() {
                    stream.send_draft(number + 1, draft(number))?;
                    unanswered += 1;
                }
                if first < count {
                    continue;
                }
            }
            if unanswered == 0 {
                return anyhow::Ok(());
            }
            match stream.receive().await? {
                (_, None) => unanswered -= 1,
                (id, Some(why)) => {
                    let is_passing = !why.contains("quota") && resent.get() < count;
                    ensure!(is_passing, "a message was refused: {why}");
                    resent.set(resent.get() + 1);
                    stream.send_draft(id, draft(id - 1))?;
                }
            }
        }
    };
    let nodes = cluster.nodes.iter();
    try_join_all(nodes.map(|process| publish(&process.node.grpc))).await?;
    Ok(resent.get())
}
