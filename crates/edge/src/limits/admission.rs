//! A place among the sessions of this node, and how many of them an address and a subject may have.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_core::code::Code;
use fanfare_core::network::host;
use fanfare_core::receipt::Refusal;
use tokio::sync::OwnedSemaphorePermit;

use super::{Full, Place, Places, counted};
use crate::auth::client::Client;
use crate::metrics::Metrics;

/// Of a subject that counts.
pub(crate) type OfSubject = Option<Place<Arc<str>>>;

/// A place among the sessions of this node.
pub struct Admission {
    _permit: OwnedSemaphorePermit,
    _address: Option<Place<u128>>,
    subject: OfSubject,
    metrics: Arc<Metrics>,
}

impl Admission {
    pub(crate) fn new(
        permit: OwnedSemaphorePermit,
        (address, subject): (Option<Place<u128>>, OfSubject),
        metrics: Arc<Metrics>,
    ) -> Self {
        metrics.sessions.inc();
        Self {
            _permit: permit,
            _address: address,
            subject,
            metrics,
        }
    }

    /// The place of its subject, which may turn out to be another one.
    pub(crate) fn take_subject(&mut self) -> OfSubject {
        self.subject.take()
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.metrics.sessions.dec();
        self.metrics.ended.inc();
    }
}

/// How many sessions each address has, and each subject.
pub(crate) struct SessionCounts {
    addresses: Arc<Places<u128>>,
    subjects: Arc<Places<Arc<str>>>,
    /// Said once: the operator may not know what stands behind an address, or who shares a subject.
    warned: [AtomicBool; 2],
}

impl SessionCounts {
    /// Most sessions of an address and of a subject; 0: no bound.
    pub(crate) fn new(address: u32, subject: u32) -> Self {
        Self {
            addresses: Places::new(address),
            subjects: Places::new(subject),
            warned: Default::default(),
        }
    }

    /// A place for one more session of an address, unless it may stand for many.
    pub(crate) fn of_address(&self, client: &Client) -> Result<Option<Place<u128>>, Refusal> {
        let Some(address) = client.alone() else {
            return Ok(None);
        };
        self.addresses.take(&host(address)).map_err(|Full(count)| {
            if !self.warned[0].swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    %address,
                    most = count,
                    "an address has as many sessions as it may, and new ones are refused: if it is a proxy, \
                     add it to `edge.trusted_proxies`, otherwise see `edge.per_ip.sessions`"
                );
            }
            too_many("address", count)
        })
    }

    /// A place for one more session of a subject, unless it is a program's.
    pub(crate) fn of_subject(&self, subject: Option<&Arc<str>>) -> Result<OfSubject, Refusal> {
        let Some(subject) = counted(subject) else {
            return Ok(None);
        };
        self.subjects.take(subject).map_err(|Full(count)| {
            if !self.warned[1].swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    %subject,
                    most = count,
                    "a subject has as many sessions as it may, and new ones are refused: see \
                     `edge.per_subject.sessions`"
                );
            }
            too_many("subject", count)
        })
    }
}

fn too_many(whose: &str, count: u32) -> Refusal {
    let why = format!("this {whose} has {count} sessions on this node, which is the limit");
    Refusal::new(Code::RateLimited, why).retry_after(10_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_so_many_sessions_and_whoever_may_stand_for_many_has_no_bound() {
        let crowd = SessionCounts::new(2, 1);
        let client =
            |address: &str, shared| Client::new(Some(address.parse().unwrap()), shared, None);
        let one = client("192.0.2.1", false);
        let _two = [(); 2].map(|()| crowd.of_address(&one).unwrap());
        let refusal = crowd.of_address(&one).map(drop).unwrap_err();
        assert_eq!(refusal.code, Code::RateLimited);
        assert!(refusal.detail.contains("2 sessions"), "{}", refusal.detail);
        assert!(crowd.of_address(&client("192.0.2.2", false)).is_ok());
        for _ in 0..5 {
            let shared = crowd.of_address(&client("192.0.2.1", true));
            assert!(shared.unwrap().is_none());
        }
    }

    #[test]
    fn a_subject_has_so_many_and_programs_have_no_bound() {
        let crowd = SessionCounts::new(0, 1);
        let of = |name: &str| crowd.of_subject(Some(&Arc::from(name)));
        let _anna = of("anna").unwrap();
        assert_eq!(of("anna").map(drop).unwrap_err().code, Code::RateLimited);
        assert!(of("bert").is_ok());
        assert!(of("$key.billing").unwrap().is_none() && of("$key.billing").is_ok());
        assert!(crowd.of_subject(None).unwrap().is_none());
    }
}
