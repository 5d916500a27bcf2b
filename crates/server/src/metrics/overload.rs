//! The metrics of the admission queue, and the remark of an overloaded node.

use std::sync::Arc;

use fanfare_core::admission::Report;
use fanfare_core::id::NodeId;
use fanfare_core::millis;
use fanfare_core::overload::{ClassLoad, Overload, REPORT_INTERVAL};
use fanfare_core::view::View;
use fanfare_edge::Edge;
use fanfare_edge::admission::AdmissionQueue;
use fanfare_host::escape_controls;
use parking_lot::Mutex;

use super::{Metrics, Row, Series, Value, metric_rows};
use crate::remarks::Remarks;

/// Reports the state of the admission queue until the node stops.
pub(crate) async fn report(queue: AdmissionQueue, edge: Arc<Edge>, metrics: Arc<Metrics>) {
    loop {
        edge.deps().clock.tick(REPORT_INTERVAL).await;
        let view = Arc::clone(&edge.deps().view.borrow());
        let report = queue.take_report();
        metrics.overload.update(report, &view, &metrics.remarks);
    }
}

#[derive(Debug, Default)]
pub(crate) struct OverloadGauges(Mutex<Overload>);

impl OverloadGauges {
    fn update(&self, report: Report, view: &View, remarks: &Remarks) {
        let name_of = |id: NodeId| match view.nodes.get(&id) {
            Some(node) => node.name.clone(),
            None => format!("node {}", id.0),
        };
        let mut overload = self.0.lock();
        let has_begun = overload.observe(report);
        let remark = overload.remark(name_of).map(|text| escape_controls(&text));
        if let (true, Some(remark)) = (has_begun, &remark) {
            tracing::warn!("{remark}");
        }
        let is_over = remark.is_none();
        if remarks.set("overload", remark) && is_over {
            tracing::info!("it is no longer overloaded");
        }
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let overload = self.0.lock();
        let by_class = |value: fn(&ClassLoad) -> u64| -> Vec<Series> {
            let labels = |load: &ClassLoad| vec![("class", load.class.name().to_owned())];
            let classes = overload.classes().iter();
            classes.map(|load| (labels(load), value(load))).collect()
        };
        metric_rows! {
            by_class(|load| u64::from(load.is_overloaded)) => Gauges "admission_overloaded",
                "1 while this node does not keep up with a class of client work";
            by_class(|load| millis(load.delay)) => Gauges "admission_delay_milliseconds",
                "Longest wait in the admission queue in the last five seconds, by class";
            by_class(|load| load.waiting as u64) => Gauges "admission_waiting",
                "Work that waits in the admission queue, by class";
            by_class(|load| load.refused) => Counters "admission_refusals",
                "Requests that the admission queue has refused, by class";
        }
    }
}

#[cfg(test)]
mod tests;
