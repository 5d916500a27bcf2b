//! The metrics and remarks of refusals that last.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::lasting::{Lasting, LastingRefusals};
use fanfare_edge::RecentRefusals;
use fanfare_host::Gauge;
use parking_lot::Mutex;

use super::{Row, Series, Value, metric_rows};
use crate::remarks::Remarks;

#[derive(Debug, Default)]
pub(crate) struct RefusalGauges {
    watch: Mutex<LastingRefusals>,
    lasting: Mutex<Vec<Lasting>>,
    full_shards: Gauge,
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

    /// Reports the shards led here whose history is full, whether or not anybody publishes to them.
    pub(crate) fn set_full_shards(&self, shards: &[ShardId], remarks: &Remarks) {
        self.full_shards.set(shards.len() as u64);
        let remark = |shard: &ShardId| {
            let remark = format!(
                "shard {shard} refuses durable messages with `storage_full`, because what \
                 `retain_last` keeps exceeds its share of `history.disk`. Raise that on all nodes, \
                 lower `retain_last`, or delete topics"
            );
            (shard.to_string(), remark)
        };
        let all: BTreeMap<_, _> = shards.iter().map(remark).collect();
        for remark in remarks.replace_all("full shard ", all) {
            tracing::warn!("{remark}");
        }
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
            self.full_shards.get() => Gauge "history_full_shards",
                "Shards led here that refuse messages, because what `retain_last` keeps exceeds their share";
        }
    }
}

#[cfg(test)]
mod tests;
