//! A property: up to 256 callers that wait for their responses and never retry lose nothing, as long
//! as one request of each can be served within the timeout. The seed draws the callers, and their
//! requests are sized by measuring the cluster. A test that names a kind of job fixes that much.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use fanfare_sim::busy::request::{Credential, DEFAULT_TIMEOUT, Kind, Request, Tally};
use fanfare_sim::busy::workers::{self, Worker, time_one_of_each};
use fanfare_sim::busy::{Cluster, NODES};
use fanfare_sim::story::seeded;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::{pick, secs};

const MAX_WORKERS: u32 = 256;
/// The number of requests that the slowest worker sends.
const ROUNDS: u32 = 4;
/// The bounds for the time of one request of each worker, as parts of the timeout.
const LEAST_FILL: f64 = 0.3;
const MOST_FILL: f64 = 0.8;
/// How far a measurement may miss the drawn part of the timeout.
const TOLERANCE: f64 = 0.07;
/// The time is nearly proportional to the sizes, so two or three measurements are usually enough.
const MAX_MEASUREMENTS: u32 = 8;
/// The first sizes assume this many messages a second, which is about half of the capacity.
const FIRST_GUESS: f64 = 500.0;

/// The outline of a bulk job.
#[derive(Debug)]
struct Job {
    shards: u32,
    workers: u32,
    /// How many of the workers share one credential. The others have their own.
    sharing: u32,
    /// How many of the nodes the workers use.
    nodes: usize,
    /// Each worker sends one of these kinds of requests.
    kinds: &'static [Kind],
    /// The ratio of the largest request to the smallest, apart from single messages.
    unevenness: f64,
    payload: usize,
    timeout: Duration,
    /// The part of the timeout that one request of each worker should take.
    fill: f64,
}

impl Job {
    fn draw(rng: &mut StdRng) -> Self {
        use Kind::{Batch, Broadcast, Single};
        let any = rng.random_range(2..=MAX_WORKERS);
        let few = rng.random_range(2..=32);
        let workers = pick(rng, &[few, any, MAX_WORKERS]);
        let timeout = pick(rng, &[DEFAULT_TIMEOUT, DEFAULT_TIMEOUT, secs(10), secs(20)]);
        // A batch has at most 1,000 lines, so it takes many of them to fill a timeout.
        let are_batches_enough = u64::from(workers) >= 4 * timeout.as_secs();
        let native: [&[Kind]; 2] = [&[Batch], &[Batch, Single]];
        let mixed: [&[Kind]; 3] = [
            &[Broadcast],
            &[Broadcast, Batch],
            &[Broadcast, Batch, Single],
        ];
        let (kinds, timeout) = match are_batches_enough && rng.random() {
            true => (pick(rng, &native), timeout),
            false => (pick(rng, &mixed), DEFAULT_TIMEOUT),
        };
        let some = rng.random_range(1..workers);
        Self {
            shards: pick(rng, &[1, 3, 6]),
            workers,
            sharing: pick(rng, &[workers, workers, 0, some]),
            nodes: rng.random_range(1..=NODES.len()),
            kinds,
            unevenness: pick(rng, &[1.0, 4.0, 30.0]),
            payload: pick(rng, &[100, 100, 1_000]),
            timeout,
            fill: rng.random_range(LEAST_FILL + TOLERANCE..MOST_FILL - TOLERANCE),
        }
    }

    /// Returns workers whose requests have `scale` messages for each unit of their weight.
    fn workers(&self, weights: &[f64], scale: f64) -> Vec<Worker> {
        let worker = |(n, weight): (usize, &f64)| {
            let kind = self.kinds[n % self.kinds.len()];
            let most = match kind {
                Kind::Batch => 1_000,
                Kind::Broadcast => 10_000,
                _ => 1,
            };
            let request = Request {
                kind,
                messages: ((weight * scale).round() as u32).clamp(1, most),
                payload: self.payload,
                timeout: self.timeout,
            };
            let credential = match (n as u32) < self.sharing {
                true => Credential::Shared,
                false => Credential::Own(n as u32),
            };
            Worker {
                node: n / self.kinds.len() % self.nodes,
                credential,
                request,
            }
        };
        weights.iter().enumerate().map(worker).collect()
    }

    /// Returns workers for which one request of each takes about the drawn part of the timeout.
    fn size(&self, cluster: &mut Cluster, rng: &mut StdRng, tally: &Tally) -> Result<Vec<Worker>> {
        let weight = |_| self.unevenness.powf(rng.random());
        let weights: Vec<f64> = (0..self.workers).map(weight).collect();
        let mut scale =
            FIRST_GUESS * self.fill * self.timeout.as_secs_f64() / weights.iter().sum::<f64>();
        for left in (0..MAX_MEASUREMENTS).rev() {
            let workers = self.workers(&weights, scale);
            let time = cluster.run(time_one_of_each(&workers, tally))?;
            println!("one request of each takes {time:?}");
            let fill = time.div_duration_f64(self.timeout);
            // Requests of very few messages cannot be sized finely.
            let is_near = (fill - self.fill).abs() <= TOLERANCE || left == 0;
            if is_near && (LEAST_FILL..=MOST_FILL).contains(&fill) {
                return Ok(workers);
            }
            scale *= self.fill / fill;
        }
        bail!("no size of the requests fits the timeout")
    }

    fn check(&self, rng: &mut StdRng) -> Result<()> {
        println!("{self:#?}");
        let mut cluster = Cluster::start(self.shards)?;
        let elections = cluster.elections();
        let in_turns = Tally::default();
        let workers = self.size(&mut cluster, rng, &in_turns);
        println!("while the workers take turns: {in_turns}");
        let workers = workers?;
        let sizes = Vec::from_iter(workers.iter().map(|worker| worker.request.messages));
        println!("messages in each worker's requests: {sizes:?}");

        let (began, tally) = (cluster.now(), Tally::default());
        cluster.run(workers::run(&workers, ROUNDS, &tally))?;
        println!("the job takes {:?}: {tally}", cluster.now() - began);
        ensure!(
            tally.errors.counts().is_empty(),
            "messages were lost: {tally}"
        );
        ensure!(
            in_turns.errors.counts().is_empty(),
            "messages were lost in a measurement"
        );
        let least = ROUNDS * sizes.iter().sum::<u32>();
        ensure!(tally.served() >= least, "too little was served: {tally}");
        ensure!(cluster.elections() == elections, "there was an election");
        Ok(())
    }
}

/// Checks the job that the seed draws, after `fix` has changed it.
fn property(default_seed: u64, fix: impl FnOnce(&mut Job) + Send) {
    seeded(default_seed, |seed| {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut job = Job::draw(rng);
        fix(&mut job);
        job.check(rng)
    });
}

#[test]
fn nothing_is_lost_in_any_drawn_case() {
    property(1, |_| {});
}

#[test]
fn eight_workers_that_broadcast_through_one_node_lose_nothing() {
    property(2, |job| {
        (job.workers, job.sharing, job.nodes) = (8, 8, 1);
        (job.kinds, job.timeout) = (&[Kind::Broadcast], DEFAULT_TIMEOUT);
    });
}

/// Equal shares for all credentials would leave the shared one too little.
#[test]
fn workers_that_share_a_credential_lose_nothing_beside_others() {
    property(3, |job| {
        (job.workers, job.sharing) = (MAX_WORKERS, 200);
        (job.kinds, job.timeout) = (&[Kind::Batch, Kind::Single], DEFAULT_TIMEOUT);
    });
}

/// One request of each takes longer than the default timeout.
#[test]
fn workers_with_a_longer_timeout_lose_nothing() {
    property(4, |job| {
        (job.workers, job.sharing) = (64, 64);
        (job.kinds, job.timeout, job.fill) = (&[Kind::Batch], secs(10), 0.7);
    });
}
