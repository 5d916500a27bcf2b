//! The topics and clients that last for the whole run, in three tiers of different size and rate. The
//! engine of `fanfare bench` checks each delivery as it arrives, in bounded memory.

use std::time::Duration;

use anyhow::Result;
use fanfare_bench::{Pace, Phase, Plan, Progress};
use fanfare_client::{RuleLayer, Via};
use fanfare_tests::wire::session::TRANSPORTS;
use tokio_util::sync::CancellationToken;

use super::{CYCLE, Soak};
use crate::testbed::{endpoints, run_bench_on};

const BUSY_TOPICS: usize = 10;
const LARGE_TOPICS: usize = 990;

impl Soak {
    /// Returns the plans for a few busy topics, some with large messages, and many quiet ones.
    pub(super) fn tiers(&self, topics: usize) -> [Plan; 3] {
        let common = Plan {
            via: vec![Via::Http, Via::Grpc, Via::Ws],
            rules: Some(RuleLayer {
                retain_age: Some(CYCLE),
                ..RuleLayer::default()
            }),
            keep_topics: true,
            transports: TRANSPORTS.to_vec(),
            poll_every: Duration::from_secs(5),
            warmup: Duration::ZERO,
            time: self.length,
            ..Plan::new(endpoints(&self.cluster))
        };
        let busy = Plan {
            prefix: "t.busy".to_owned(),
            topics: BUSY_TOPICS,
            pace: Pace::Rate(20.0),
            payload: (128, 512),
            subscribers: 30,
            ..common.clone()
        };
        let large = Plan {
            prefix: "t.large".to_owned(),
            topics: LARGE_TOPICS,
            pace: Pace::Rate(10.0),
            payload: (1 << 10, 16 << 10),
            subscribers: 198,
            topics_each: 5,
            drop_every: Some(2 * CYCLE),
            ..common.clone()
        };
        let quiet = Plan {
            prefix: "t.quiet".to_owned(),
            topics: topics - BUSY_TOPICS - LARGE_TOPICS,
            // At this rate, each of 100,000 topics has had a message when the second quarter begins.
            pace: Pace::Rate(56.0),
            payload: (128, 1 << 10),
            subscribers: 100,
            topics_each: 20,
            drop_every: Some(4 * CYCLE),
            ..common
        };
        [busy, large, quiet]
    }

    /// Runs a tier, and cancels `began` at its first messages. Fails only if it could not begin.
    pub(super) async fn run_tier(&self, plan: Plan, began: CancellationToken) -> Result<()> {
        let (prefix, mut has_verdicts) = (plan.prefix.clone(), false);
        let on_progress = |progress: &Progress| {
            if progress.phase != Phase::Connecting {
                began.cancel();
            }
            if progress.verdicts > 0 && !std::mem::replace(&mut has_verdicts, true) {
                self.problem(format!(
                    "{prefix}: a violation, whose evidence follows in the end"
                ));
            }
        };
        let result = run_bench_on(self.machine.clone(), plan, on_progress).await;
        match result {
            Ok(outcome) => self.count("acks in lasting topics", outcome.published.acked.count),
            Err(why) if began.is_cancelled() => self.problem(format!("{prefix}: {why:#}")),
            Err(why) => return Err(why.context(prefix)),
        }
        Ok(())
    }
}
