//! The load on topics that end (E1, E2) and on topics with state (S1 to S3), which also deletes and trims
//! their messages (C36). It needs feature level 12.

mod caller;
mod ends;
mod session;
mod state;

use anyhow::Result;
use fanfare_checker::{Line, Report};
use fanfare_client::{Admin, AdminError};
use fanfare_core::end::EndReason;
use fanfare_core::message::Action;
use futures_util::future::{BoxFuture, try_join};
use tokio_util::sync::CancellationToken;

use crate::Environment;

/// The prefix of the topics that end, and that of the topics with state.
pub const ENDS_PREFIX: &str = "run.";
pub const STATE_PREFIX: &str = "board.";
/// The names of all these clients begin with this.
const CLIENT_PREFIX: &str = "action-";

/// The number of clients of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ActionLoad {
    /// Each writes one topic after another, and has a reader and a client that may stop it.
    pub end_writers: usize,
    pub state_writers: usize,
    pub state_readers: usize,
}

impl ActionLoad {
    /// Enough to exercise everything beside another load.
    pub const LIGHT: Self = Self {
        end_writers: 2,
        state_writers: 2,
        state_readers: 2,
    };

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Returns what these clients should have let the checker verify, and did not.
    pub fn lacks(self, report: &Report) -> Option<&'static str> {
        if self.end_writers > 0 && report.ends.told == 0 {
            return Some("ends");
        }
        (self.state_writers > 0 && report.state.values == 0).then_some("values")
    }

    /// Sets the rules that the clients need, and waits until all shards have them.
    pub async fn put_rules(admin: &Admin) -> Result<(), AdminError> {
        for (prefix, rules) in [(ENDS_PREFIX, ends::rules()), (STATE_PREFIX, state::rules())] {
            let pattern = format!("{prefix}*").parse().expect("a pattern");
            admin.put_pattern(&pattern, &rules).await?;
        }
        admin.await_rules().await
    }

    /// Writes until `stop` is cancelled. It returns once every topic that was opened has ended, and
    /// every reader has caught up. An error says who had not by the deadline.
    pub fn run(self, env: Environment, stop: CancellationToken) -> BoxFuture<'static, Result<()>> {
        let ends = ends::run(self.end_writers, env.clone(), stop.clone());
        let state = state::run(self, env, stop);
        Box::pin(async move { try_join(ends, state).await.map(drop) })
    }
}

/// Returns true for what these clients have observed. Their refusals and gaps are intended, and would
/// distort the figures of the other clients.
pub fn is_of_actions(line: &Line) -> bool {
    line.by.starts_with(CLIENT_PREFIX)
}

/// Returns the name of the draft with this payload and action. A message that arrives with another
/// action than it was sent with therefore differs from its ack.
pub(crate) fn draft_name(payload: &[u8], action: Option<&Action>) -> String {
    let text = String::from_utf8_lossy(payload);
    match action {
        Some(Action::End(EndReason::Abandoned)) if text.is_empty() => String::new(),
        Some(action) => format!("{text}/{}={}", action.member(), action.text()),
        None => format!("{text}/plain"),
    }
}
