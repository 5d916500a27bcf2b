//! What delays a message on nodes whose work takes no time: the tasks that it passes, and any waiting
//! beyond the round trips and the sync.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_sim::busy::in_flight::Publishers;
use fanfare_sim::busy::lone::{Pair, Poll};
use fanfare_sim::busy::{Cluster, Hardware, Link, NODES};
use fanfare_sim::story::seeded;

use crate::{millis, secs};

/// The round trip of the simulated network, which is also that of the clients.
const NEAR: Duration = millis(2);
const FAR: Duration = millis(20);
/// The time of a sync on the simulated disk.
const SYNC: Duration = millis(1);

const MAX_POLLS: usize = 24;
/// A message that meets a heartbeat may have another chain, so the median of this many counts.
const LONE_MESSAGES: u32 = 9;
/// These messages open the connections, and outlast the leader's memory of the overlapping appends of
/// its start.
const WARM_UP: u32 = 40;
/// The log's writer is a task in the simulation, and a thread on a real disk.
const LOG_WRITER: &str = "wal/writer.rs";

const IN_FLIGHT: [u32; 5] = [16, 64, 256, 1_024, 4_096];
/// Each step must reach this share of the throughput that the delays allow. It has four times as many
/// messages in flight as the one before, so the throughput must at least triple.
const MIN_SHARE: f64 = 0.75;
/// The windows of admission may take this many measurements to open for a step.
const MAX_MEASUREMENTS: u32 = 6;

/// Starts a cluster, and returns it with the node that leads the fewest shards.
fn start(round_trip: Duration, shards: u32) -> Result<(Cluster, usize)> {
    let link = Link {
        round_trip: round_trip - NEAR,
        jitter: Duration::ZERO,
    };
    let hardware = Hardware {
        slowdown: 0,
        links: [link; 3],
    };
    let mut cluster = Cluster::start_on(hardware, shards)?;
    cluster.pass(secs(1))?;
    let entry = NODES.iter().min_by_key(|at| cluster.shards_led(**at));
    Ok((cluster, *entry.context("there are no nodes")?))
}

#[test]
fn a_lone_message_passes_few_polls_in_series() {
    seeded(1, |_| {
        let (mut cluster, entry) = start(NEAR, 1)?;
        let mut pair = cluster.run(Pair::connect(entry))??;
        let mut chains = Vec::new();
        for key in 0..WARM_UP + LONE_MESSAGES {
            // The number is prime, so that the messages meet the nodes' timers in different phases.
            cluster.pass(millis(37))?;
            let is_task = |poll: &Poll| !poll.spawned_at.file().ends_with(LOG_WRITER);
            let chain = cluster.run(pair.trace(key))??;
            chains.push(chain.map(|chain| Vec::from_iter(chain.into_iter().filter(is_task))));
        }
        ensure!(cluster.shards_led(entry) == 0, "the leader has moved");

        chains.drain(..WARM_UP as usize);
        chains.sort_by_key(|chain| chain.as_ref().map_or(usize::MAX, Vec::len));
        let lengths = Vec::from_iter(chains.iter().map(|chain| chain.as_ref().map(Vec::len)));
        println!("the lengths of all chains: {lengths:?}");
        let median = chains[chains.len() / 2].as_ref();
        let median =
            median.context("most messages waited for something that they had not caused")?;
        median.iter().for_each(|poll| println!("{poll}"));
        let polls = median.len();
        println!("a lone message passes {polls} polls in series");
        ensure!(polls <= MAX_POLLS, "{polls} polls are too many");
        Ok(())
    });
}

fn throughput_grows(round_trip: Duration, shards: u32, topics: u32) {
    seeded(1, |_| {
        let (mut cluster, entry) = start(round_trip, shards)?;
        let mut publishers = Publishers::new(entry, topics);
        // A batch goes to its node, on to a leader, and from there to a follower's disk.
        let least_time = NEAR + 2 * round_trip + SYNC;
        let mut missed = Vec::new();
        for in_flight in IN_FLIGHT {
            let allowed = f64::from(in_flight) / least_time.as_secs_f64();
            let mut share = 0.0;
            for _ in 0..MAX_MEASUREMENTS {
                let rate = cluster.run(publishers.throughput(in_flight, least_time))??;
                share = rate / allowed;
                println!("{in_flight} in flight: {rate:.0} a second, {share:.2} of {allowed:.0}");
                if share >= MIN_SHARE {
                    break;
                }
            }
            missed.extend((share < MIN_SHARE).then_some(in_flight));
        }
        ensure!(missed.is_empty(), "too slow with {missed:?} in flight");
        Ok(())
    });
}

#[test]
fn throughput_grows_with_the_messages_in_flight_on_many_topics_of_near_nodes() {
    throughput_grows(NEAR, 16, 256);
}

#[test]
fn throughput_grows_with_the_messages_in_flight_on_many_topics_of_far_nodes() {
    throughput_grows(FAR, 16, 256);
}

#[test]
fn throughput_grows_with_the_messages_in_flight_on_one_topic_of_near_nodes() {
    throughput_grows(NEAR, 1, 1);
}

#[test]
fn throughput_grows_with_the_messages_in_flight_on_one_topic_of_far_nodes() {
    throughput_grows(FAR, 1, 1);
}
