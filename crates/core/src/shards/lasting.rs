//! Tells lasting refusals, which an operator must hear of, from those of an election or a burst.
//!
//! A node shows [`LastingRefusals`] a sample of what it has refused. The rule depends only on the
//! error code, so a new cause of refusals is reported without further work.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::code::Code;
use crate::failures::Outage;
use crate::leader::accounting::refusals::quota_field;
use crate::leader::refusals;
use crate::receipt::Refusal;

/// Refusals are lasting once they have continued for this long.
pub const LASTS_AFTER: Duration = Duration::from_secs(60);
/// Users reach a rate limit now and then, as intended. Only one that is reached at least this often
/// keeps a publisher from making progress.
const RATE_LIMITED_EVERY: Duration = Duration::from_secs(5);

/// What a client has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Request {
    Publish,
    /// A session, a pattern or a join.
    Subscribe,
}

impl Request {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Subscribe => "subscribe",
        }
    }
}

/// Returns what an operator can do about a refusal, or `None` if the request itself is at fault.
#[must_use]
pub fn remedy(refusal: &Refusal) -> Option<&'static str> {
    // A quota that refuses works as intended, and must not let one tenant raise an alarm.
    if quota_field(refusal).is_some() {
        return None;
    }
    let is_about_values = refusal.field.as_deref() == Some("set");
    Some(match refusal.code {
        // Like a quota, the limit of one topic's values concerns only its own users.
        Code::LimitExceeded if is_about_values => return None,
        Code::StorageFull if is_about_values => {
            "Remove values with `unset`, delete topics that have some, or raise `history.disk`"
        }
        Code::LimitExceeded => {
            "The shard has reached its limit of topics: delete some, or let unused ones go sooner \
             with `fanfare topic set PATTERN --forget-after 1d`"
        }
        Code::StorageFull => {
            "Free or add disk space on the nodes that are `full`, or raise `history.disk`"
        }
        Code::Overloaded => {
            "Raise the limit that it names, add a node, or find the cause with `fanfare clients`"
        }
        Code::RateLimited => {
            "Find the publisher with `fanfare clients`, and slow it down or raise its limit"
        }
        Code::NoQuorum | Code::NotReady | Code::DeadlineExceeded | Code::OutcomeUnknown => {
            "Look for a shard without a leader, and for a node that is down, slow or damaged"
        }
        Code::Draining => "Take this node out of the load balancer, or restart it",
        Code::Internal => "This is a bug: report it with the node's log",
        Code::PayloadTooLarge if refusal.detail == refusals::EXCEEDS_SEGMENT => {
            "Change the setting on all storage nodes"
        }
        Code::InvalidArgument
        | Code::InvalidTopic
        | Code::BadCursor
        | Code::InvalidPayload
        | Code::ProtocolError
        | Code::PayloadTooLarge
        | Code::ExpectationFailed
        | Code::IdempotencyMismatch
        | Code::IdempotencyExpired
        | Code::Unauthenticated
        | Code::TokenExpired
        | Code::Forbidden
        | Code::OriginNotAllowed
        | Code::TopicNotFound
        | Code::TopicExists
        | Code::NoRoute
        | Code::MethodNotAllowed
        | Code::SlowConsumer
        | Code::HeartbeatTimeout
        | Code::HelloTimeout
        | Code::SessionExpired
        | Code::Disconnected => return None,
    })
}

/// Refusals of one kind that an operator should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lasting {
    pub request: Request,
    pub code: Code,
    /// The time from the first refusal to the latest.
    pub lasted: Duration,
    pub remark: String,
}

/// The refusals that a node has recently sent, by request and code.
#[derive(Debug, Default)]
pub struct LastingRefusals(BTreeMap<(Request, Code), Series>);

#[derive(Debug)]
struct Series {
    outage: Outage,
    lasted: Duration,
    latest: Refusal,
    latest_at: Duration,
}

impl LastingRefusals {
    /// Records that a request was refused.
    pub fn observe(&mut self, now: Duration, request: Request, refusal: Refusal) {
        let key = (request, refusal.code);
        let known = self.0.get(&key).filter(|series| {
            refusal.code != Code::RateLimited || now <= series.latest_at + RATE_LIMITED_EVERY
        });
        let mut outage = known.map_or_else(|| Outage::new(now), |series| series.outage);
        let series = Series {
            lasted: outage.record_failure(now),
            outage,
            latest: refusal,
            latest_at: now,
        };
        self.0.insert(key, series);
    }

    /// Returns the refusals that last and have not ended.
    pub fn report(&mut self, now: Duration) -> Vec<Lasting> {
        self.0.retain(|_, series| !series.outage.is_over(now));
        let all = self.0.iter();
        all.filter_map(|((request, _), series)| series.report(*request))
            .collect()
    }
}

impl Series {
    fn report(&self, request: Request) -> Option<Lasting> {
        let Refusal { code, detail, .. } = &self.latest;
        // The limit of topics does not pass by itself, so one refusal is enough.
        if self.lasted < LASTS_AFTER && *code != Code::LimitExceeded {
            return None;
        }
        let remedy = remedy(&self.latest)?;
        let what = match request {
            Request::Publish => "publishes",
            Request::Subscribe => "subscriptions",
        };
        let topic = self.latest.topic.as_ref();
        let topic = topic.map_or_else(String::new, |topic| format!(" (topic {topic})"));
        Some(Lasting {
            request,
            code: *code,
            lasted: self.lasted,
            remark: format!("it keeps refusing {what} with `{code}`{topic}: {detail}. {remedy}"),
        })
    }
}

#[cfg(test)]
mod tests;
