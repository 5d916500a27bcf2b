//! The metrics and remarks of refusals that last.

use std::time::Duration;

use fanfare_core::lasting::{Lasting, LastingRefusals};
use fanfare_edge::RecentRefusals;
use parking_lot::Mutex;

use super::{Row, Series, Value, metric_rows};
use crate::remarks::Remarks;

#[derive(Debug, Default)]
pub(crate) struct RefusalGauges {
    watch: Mutex<LastingRefusals>,
    lasting: Mutex<Vec<Lasting>>,
}

impl RefusalGauges {
    /// Takes the edge's refusals since the last call, and reports those that last.
    pub(crate) fn update(&self, now: Duration, recent: &RecentRefusals, remarks: &Remarks) {
        let mut watch = self.watch.lock();
        for (request, refusal) in recent.take() {
            watch.observe(now, request, refusal);
        }
        let lasting = watch.report(now);
        let keyed = |one: &Lasting| {
            let subject = format!("{} {}", one.request.as_str(), one.code);
            (subject, one.remark.clone())
        };
        for remark in remarks.replace_all("refusals of ", lasting.iter().map(keyed).collect()) {
            tracing::warn!("{remark}");
        }
        *self.lasting.lock() = lasting;
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let series = |one: &Lasting| -> Series {
            let request = ("request", one.request.as_str().to_owned());
            let code = ("code", one.code.as_str().to_owned());
            (vec![request, code], one.lasted.as_secs())
        };
        metric_rows! {
            self.lasting.lock().iter().map(series).collect() => Gauges "lasting_refusal_seconds",
                "Time for which this node has kept refusing requests, by request and code";
        }
    }
}

#[cfg(test)]
mod tests;
