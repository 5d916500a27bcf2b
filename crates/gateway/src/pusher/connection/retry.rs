//! Retries temporary failures on behalf of clients, which do not retry a request themselves.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_host::within;

const TIMEOUT: Duration = Duration::from_secs(10);
const MIN_DELAY_MS: u64 = 250;

/// A deadline that all steps of one request share.
pub(super) struct Retry {
    edge: Edge,
    deadline: Duration,
}

impl Retry {
    pub(super) fn new(edge: &Edge) -> Self {
        Self {
            edge: edge.clone(),
            deadline: edge.deps().clock.now() + TIMEOUT,
        }
    }

    /// Repeats `step` until it succeeds or fails permanently, or until the deadline.
    pub(super) async fn run<T, F>(&self, step: impl Fn() -> F) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let deps = self.edge.deps();
        let mut last_failure = None;
        let attempts = async {
            loop {
                match step().await {
                    Err(why) if why.is_retryable() => last_failure = Some(why),
                    result => return result,
                }
                let delay = MIN_DELAY_MS + deps.rng.below(2 * MIN_DELAY_MS);
                deps.clock.sleep(Duration::from_millis(delay)).await;
            }
        };
        let remaining = self.deadline.saturating_sub(deps.clock.now());
        let result = within(&*deps.clock, remaining, std::pin::pin!(attempts)).await;
        let timeout = || Refusal::new(Code::NotReady, "the channel's leader has not responded");
        result.unwrap_or_else(|| Err(last_failure.unwrap_or_else(timeout)))
    }
}
