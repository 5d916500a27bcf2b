//! Detects and reports process pauses. A process that was stopped or got no CPU time has missed
//! heartbeats and kept its clients waiting, and nothing else would explain why.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::pause::{PauseStats, PauseWarning, Paused, Pauses};

use super::shared::Shared;

const CAUSES: &str = "it was stopped, its machine was paused, or it got no CPU time";
/// Shorter average delays are normal for a busy node, which should not lose its leaderships for
/// them.
const MIN_REPORTED_DELAY: Duration = Duration::from_millis(25);

/// Watches for pauses until the node stops.
pub(super) async fn watch(shared: Arc<Shared>) {
    let (mut pauses, mut standstill) = (Pauses::default(), PauseStats::default());
    loop {
        let due = shared.clock.now() + Pauses::TICK_INTERVAL;
        shared.clock.sleep_until(due).await;
        let now = shared.clock.now();
        shared.backlog.look(now);
        let Paused { took, tell } = pauses.look(due, now);
        if let Some(lately) = standstill.look(took, now) {
            let remark = lately.map(|lately| {
                let (stood, of) = (lately.stood.as_secs_f64(), lately.of.as_secs_f64());
                format!("its process did not run for {stood:.1} of the last {of:.0} s: {CAUSES}")
            });
            shared.metrics.remarks.set("its process", remark);
            let wait = lately
                .map(|lately| lately.wait)
                .filter(|wait| *wait >= MIN_REPORTED_DELAY);
            shared.standstill.send_if_modified(|known| {
                let stood = known.is_some() || wait.is_some();
                *known = stood.then_some(wait.unwrap_or_default());
                stood
            });
        }
        if took.is_zero() {
            continue;
        }
        shared.metrics.pauses.add(took);
        match tell {
            Some(PauseWarning::Once(took)) => {
                let seconds = took.as_secs_f64();
                tracing::warn!("the process did not run for {seconds:.1} s: {CAUSES}");
            }
            Some(PauseWarning::Repeatedly(all, of)) => {
                let (all, of) = (all.as_secs_f64(), of.as_secs_f64());
                tracing::warn!(
                    "the process did not run for {all:.0} of {of:.0} s, in several pauses: {CAUSES}"
                );
            }
            None => {}
        }
    }
}
