//! Limits how much each subject may publish per second.
//!
//! Anonymous clients have no subject. Programs (`$…`) are exempt, because they publish for many
//! users.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use parking_lot::Mutex;

use super::buckets::{Buckets, Rate};

/// Returns the subject if limits apply to it.
pub(crate) fn counted(subject: Option<&Arc<str>>) -> Option<&Arc<str>> {
    subject.filter(|subject| !subject.starts_with('$'))
}

/// The publish rates of all subjects.
#[derive(Debug)]
pub(crate) struct Subjects {
    messages: Limit,
    bytes: Limit,
}

#[derive(Debug)]
struct Limit {
    rate: Option<Rate>,
    spent: Mutex<Buckets<Arc<str>>>,
}

impl Limit {
    fn new(rate: Option<Rate>) -> Self {
        let spent = Mutex::default();
        Self { rate, spent }
    }

    fn take(&self, now: Duration, subject: &Arc<str>, count: u32) -> Result<(), Duration> {
        match self.rate {
            Some(rate) => self.spent.lock().take(now, rate, subject, count),
            None => Ok(()),
        }
    }

    /// Refunds a message that was refused by the other limit.
    fn refund(&self, subject: &Arc<str>) {
        if let Some(rate) = self.rate {
            self.spent.lock().refund(rate, subject, 1);
        }
    }
}

impl Subjects {
    /// Creates the limits. `None` means no limit.
    pub(crate) fn new(messages: Option<Rate>, bytes: Option<Rate>) -> Self {
        let (messages, bytes) = (Limit::new(messages), Limit::new(bytes));
        Self { messages, bytes }
    }

    /// Counts a message of this size, or refuses it with `rate_limited`.
    pub(crate) fn publish(
        &self,
        now: Duration,
        subject: Option<&Arc<str>>,
        bytes: u64,
    ) -> Result<(), Refusal> {
        let Some(subject) = counted(subject) else {
            return Ok(());
        };
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let taken = self.messages.take(now, subject, 1).and_then(|()| {
            let bytes = self.bytes.take(now, subject, bytes);
            bytes.inspect_err(|_| self.messages.refund(subject))
        });
        taken.map_err(|wait| {
            let ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).max(1);
            let why = "this subject exceeds its limit of messages per second";
            Refusal::for_publish(Code::RateLimited, why).retry_after(ms)
        })
    }
}

#[test]
fn a_message_refused_for_its_bytes_does_not_count() {
    let subjects = Subjects::new(Rate::of(1), Rate::of(10));
    let anna: Arc<str> = "anna".into();
    let publish = |bytes| subjects.publish(Duration::ZERO, Some(&anna), bytes).is_ok();
    assert!(publish(20), "after a rest");
    for _ in 0..9 {
        assert!(!publish(20));
    }
    assert!(publish(0), "two messages may come at once");
    assert!(!publish(0));
}
