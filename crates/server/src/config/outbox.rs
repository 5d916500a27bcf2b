//! The settings of the PostgreSQL outbox.

use std::time::Duration;

use fanfare_gateway::config::Hidden;
use fanfare_outbound::postgres::DatabaseUrl;
use serde::{Deserialize, Serialize};

/// The database whose rows are published. It must be the same on all storage nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Outbox {
    /// A PostgreSQL URL. If empty, the outbox is off.
    pub url: Hidden,
    /// The time between two queries while there are no rows.
    #[serde(with = "fanfare_gateway::duration")]
    pub poll: Duration,
}

impl Default for Outbox {
    fn default() -> Self {
        Self {
            url: Hidden::default(),
            poll: Duration::from_millis(100),
        }
    }
}

impl Outbox {
    /// Parses the URL, if there is one.
    pub(crate) fn database(&self) -> Result<Option<DatabaseUrl>, String> {
        let url = Some(self.url.0.trim()).filter(|url| !url.is_empty());
        url.map(str::parse).transpose()
    }

    /// Reports each invalid key with its problem.
    pub(super) fn check(&self, mut report: impl FnMut(&str, &str)) {
        if let Err(why) = self.database() {
            report("outbox.url", &why);
        }
        if !(Duration::from_millis(1)..=Duration::from_secs(3_600)).contains(&self.poll) {
            report("outbox.poll", "must be from 1ms to 1h");
        }
    }
}
