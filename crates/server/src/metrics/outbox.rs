//! Gauges for the PostgreSQL outbox.

use fanfare_host::Gauge;

use super::{Row, Value, metric_rows};

/// Except for `refused`, these are 0 on all nodes but the one that runs the relay.
#[derive(Debug, Default)]
pub(crate) struct OutboxGauges {
    pub(crate) waiting: Gauge,
    pub(crate) failed: Gauge,
    pub(crate) oldest_age: Gauge,
    pub(crate) refused: Gauge,
}

impl OutboxGauges {
    pub(super) fn rows(&self) -> Vec<Row> {
        metric_rows!(self, Self {
            waiting: Gauge "outbox_waiting", "Rows of the outbox that wait to be published";
            failed: Gauge "outbox_failed", "Rows of the outbox that cannot be published";
            oldest_age: Gauge "outbox_oldest_age_seconds", "How long the oldest row of the outbox has waited";
            refused: Gauge "outbox_refused", "1 while the outbox tables belong to another cluster";
        })
    }
}
