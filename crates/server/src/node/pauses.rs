//! Detects and reports process pauses. A process that was stopped or got no CPU time has missed
//! heartbeats and kept its clients waiting, and nothing else would explain why.

use std::time::Duration;

use fanfare_core::pause::{Pause, PauseStats, PauseWarning, Pauses};

use super::base::NodeContext;

const CAUSES: &str = "it was stopped, its machine was paused, or it got no CPU time";
/// The minimum average delay that is reported to the cluster. Shorter delays are normal under load,
/// and must not cause a leadership transfer.
const MIN_REPORTED_DELAY: Duration = Duration::from_millis(25);
/// How far each tick moves towards those of the node's other timers. A cgroup's quota has the same
/// period as the ticks, so ticks at fixed times could all fall into the throttled part of it.
const MAX_SHIFT: Duration = Duration::from_millis(10);

/// Watches for pauses until the node stops.
pub(super) async fn watch(node: NodeContext) {
    let (mut pauses, mut pause_stats) = (Pauses::default(), PauseStats::default());
    loop {
        let interval = pauses.next_interval(node.clock.now(), node.clock.cpu_time());
        let earliest = node.clock.now() + Pauses::TICK_INTERVAL - MAX_SHIFT;
        let due = match interval == Pauses::TICK_INTERVAL {
            true => node.clock.next_tick(interval).max(earliest),
            false => node.clock.next_tick(interval),
        };
        node.clock.sleep_until(due).await;
        let now = node.clock.now();
        node.backlog.record_tick(now);
        let Pause { duration, warning } = pauses.record_tick(due, now);
        if let Some(recent) = pause_stats.record_tick(duration, now) {
            let remark = recent.map(|recent| {
                let (paused, period) = (recent.paused.as_secs_f64(), recent.period.as_secs_f64());
                format!(
                    "its process did not run for {paused:.1} of the last {period:.0} s: {CAUSES}"
                )
            });
            node.metrics.remarks.set("its process", remark);
            let wait = recent
                .map(|recent| recent.wait)
                .filter(|wait| *wait >= MIN_REPORTED_DELAY);
            node.pause_delay.send_if_modified(|known| {
                let should_notify = known.is_some() || wait.is_some();
                *known = should_notify.then_some(wait.unwrap_or_default());
                should_notify
            });
        }
        if duration.is_zero() {
            continue;
        }
        node.metrics.pauses.add(duration);
        match warning {
            Some(PauseWarning::Once(duration)) => {
                let seconds = duration.as_secs_f64();
                tracing::warn!("the process did not run for {seconds:.1} s: {CAUSES}");
            }
            Some(PauseWarning::Repeatedly(total, period)) => {
                let (total, period) = (total.as_secs_f64(), period.as_secs_f64());
                tracing::warn!(
                    "the process did not run for {total:.0} of {period:.0} s, in several pauses: {CAUSES}"
                );
            }
            None => {}
        }
    }
}
