//! Collects the `rate_limited` responses of a publish stream, so that they share a write.
//!
//! Writing to the socket is the largest part of a refusal's cost. A client that ignores its rate
//! would otherwise take that time from the other tenants for every message that it sends.

use std::pin::Pin;
use std::time::Duration;

use fanfare_core::code::Code;
use tokio::time::Sleep;

use super::window::DraftResult;

/// The longest time for which a refusal is delayed.
const INTERVAL: Duration = Duration::from_millis(20);
const MAX_DELAYED: usize = 64;

/// The delayed refusals of one stream. The first after a quiet interval is not delayed.
#[derive(Default)]
pub(super) struct RateRefusals {
    delayed: Vec<DraftResult>,
    interval: Option<Pin<Box<Sleep>>>,
}

impl RateRefusals {
    /// Keeps a response for later, or returns it. In that case the delayed ones must be sent before
    /// it, to keep their order.
    pub(super) fn delay(&mut self, response: DraftResult) -> Option<DraftResult> {
        if !matches!(&response.1, Err(refusal) if refusal.code == Code::RateLimited) {
            return Some(response);
        }
        if self.interval.is_none() {
            self.start_interval();
            return Some(response);
        }
        if self.delayed.len() == MAX_DELAYED {
            return Some(response);
        }
        self.delayed.push(response);
        None
    }

    pub(super) fn take(&mut self) -> Vec<DraftResult> {
        std::mem::take(&mut self.delayed)
    }

    /// Waits until there are delayed refusals that must be sent. This is cancel safe.
    pub(super) async fn due(&mut self) {
        if let Some(interval) = &mut self.interval {
            interval.await;
            self.interval = None;
        }
        if self.delayed.is_empty() {
            return std::future::pending().await;
        }
        self.start_interval();
    }

    fn start_interval(&mut self) {
        self.interval = Some(Box::pin(tokio::time::sleep(INTERVAL)));
    }
}
