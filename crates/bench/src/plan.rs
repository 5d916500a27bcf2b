//! The parameters of a run: publishers, subscribers, rate, payloads and duration.

use std::path::PathBuf;
use std::time::Duration;

use fanfare_client::{Endpoints, Transport, Via};
use fanfare_core::name::{BENCH, TopicName};
use fanfare_core::rule::RuleLayer;

/// How publishing is paced.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// Open loop: a fixed number of messages per second, regardless of their acks.
    Rate(f64),
    /// Closed loop: a fixed number of messages in flight across all publishers.
    InFlight(usize),
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub endpoints: Endpoints,
    pub publishers: usize,
    /// The publish transports, distributed over the publishers.
    pub via: Vec<Via>,
    pub pace: Pace,
    pub topics: usize,
    /// The first segment of the topic names. The run ID and a number follow it.
    pub prefix: String,
    /// The rules that the topics are created with. If `None`, their first message creates them.
    pub rules: Option<RuleLayer>,
    /// If true, the topics are not deleted after the run.
    pub keep_topics: bool,
    pub subscribers: usize,
    /// Topics per subscriber, from 1 to 100.
    pub topics_each: usize,
    /// The transports, distributed over the subscribers. Each new session uses the next one.
    pub transports: Vec<Transport>,
    pub poll_every: Duration,
    /// The minimum and maximum payload size, in bytes.
    pub payload: (usize, usize),
    /// The average interval at which each subscriber drops its connection and resumes.
    pub drop_every: Option<Duration>,
    /// The duration of the warm-up, which is verified but not measured.
    pub warmup: Duration,
    /// The duration of the measurement.
    pub time: Duration,
    /// How long to wait without progress for missing messages at the end.
    pub settle: Duration,
    /// The IDs of the processes whose CPU time and memory are measured.
    pub servers: Vec<u32>,
    /// If set, the machine's baseline is also measured, using the disk that holds this directory.
    pub limits: Option<PathBuf>,
}

impl Plan {
    /// Returns a small plan: 100 topics, 1,000 messages per second over gRPC, and 100 WebSocket
    /// subscribers.
    pub fn new(endpoints: Endpoints) -> Self {
        Self {
            endpoints,
            publishers: 4,
            via: vec![Via::Grpc],
            pace: Pace::Rate(1_000.0),
            topics: 100,
            prefix: BENCH.to_owned(),
            rules: None,
            keep_topics: false,
            subscribers: 100,
            topics_each: 1,
            transports: vec![Transport::Ws],
            poll_every: Duration::from_secs(1),
            payload: (128, 128),
            drop_every: None,
            warmup: Duration::from_secs(3),
            time: Duration::from_secs(10),
            settle: Duration::from_secs(30),
            servers: Vec::new(),
            limits: None,
        }
    }

    /// Returns the name of topic `n` in the run with ID `run_id`, or `None` if the prefix is
    /// invalid.
    pub fn topic(&self, run_id: u32, n: usize) -> Option<TopicName> {
        format!("{}.{run_id:08x}.{n}", self.prefix).parse().ok()
    }

    /// Returns the number of publishers to start. In a closed loop, it is at most the number of
    /// drafts in flight.
    pub(super) fn lanes(&self) -> usize {
        match self.pace {
            Pace::Rate(_) => self.publishers.max(1),
            Pace::InFlight(most) => self.publishers.clamp(1, most.max(1)),
        }
    }

    /// Returns the maximum number of drafts in flight for publisher `lane`, counting from 0.
    pub(super) fn window(&self, lane: usize) -> usize {
        match self.pace {
            Pace::Rate(_) => 1_024,
            Pace::InFlight(most) => {
                let lanes = self.lanes();
                (most / lanes + usize::from(lane < most % lanes)).max(1)
            }
        }
    }

    /// Returns whether the plan needs an HTTP endpoint, and whether it needs a gRPC endpoint.
    pub(super) fn endpoints(&self) -> (bool, bool) {
        let publishes = |grpc: bool| self.via.iter().any(|via| (*via == Via::Grpc) == grpc);
        let reads = |grpc: bool| {
            let any = self.transports.iter();
            self.subscribers > 0 && any.into_iter().any(|t| (*t == Transport::Grpc) == grpc)
        };
        (
            publishes(false) || reads(false),
            publishes(true) || reads(true),
        )
    }
}

#[cfg(test)]
mod tests;
