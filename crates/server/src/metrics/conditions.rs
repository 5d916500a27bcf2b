//! Gauges for the faults that a storage node knows of, and for its own condition.

use fanfare_core::fitness;
use fanfare_core::view::View;
use fanfare_rpc::public::NodeCondition;
use parking_lot::Mutex;

use super::{Row, Series, Value, metric_rows, series};
use crate::conditions::{caller_name, describe, name};

/// Updated with each readiness check, and read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct ConditionGauges(Mutex<Latest>);

#[derive(Clone, Debug, Default)]
struct Latest {
    faults: Vec<Series>,
    round_trips: Vec<Series>,
    own: NodeCondition,
}

impl ConditionGauges {
    pub(crate) fn update(&self, view: &View, faults: &[fitness::Fault], own: NodeCondition) {
        let faults = faults.iter().map(|fault| {
            let (shown, caller) = (describe(view, fault), caller_name(view, fault));
            let (target, caller) = (name(view, shown.node), caller.unwrap_or_default());
            series(
                [
                    ("kind", &shown.kind),
                    ("target", &target),
                    ("caller", &caller),
                ],
                1,
            )
        });
        let mut faults: Vec<Series> = faults.collect();
        // An edge node that has restarted has a new ID, but the same name.
        faults.sort();
        faults.dedup();
        let round_trips = own.round_trips.iter().map(|(other, time)| {
            let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
            series([("peer", &name(view, *other))], micros)
        });
        *self.0.lock() = Latest {
            faults,
            round_trips: round_trips.collect(),
            own,
        };
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let Latest {
            faults,
            round_trips,
            own,
        } = self.0.lock().clone();
        let reasons = own
            .should_not_lead
            .iter()
            .map(|why| series([("reason", &why.reason)], 1));
        let backlog = own.backlog.unwrap_or_default();
        metric_rows! {
            faults => Gauges "fault", "1 for each broken link, hung disk or distant node that this node knows of";
            round_trips => Gauges "peer_round_trip_microseconds", "Shortest recent round trip to this storage node";
            reasons.collect() => Gauges "should_not_lead", "1 while this node should not lead, with the reason as a label";
            u64::from(own.votes_only) => Gauge "votes_only", "1 if this node is configured to only vote";
            u64::from(backlog.replicas) => Gauge "backlog_replicas", "Replicas on this node that are behind";
            u64::from(backlog.copies) => Gauge "backlog_copies", "Of these, those that have to copy the history";
            backlog.bytes => Gauge "backlog_bytes", "Estimate of the bytes that these replicas lack";
        }
    }
}
