//! The lifetime of a credential, apart from who has it and what it allows.

use std::sync::Arc;
use std::time::Duration;

use crate::grant::{Grants, Rights, SigningKeyId};
use crate::name::TopicName;

/// The fields of [`Rights`] that decide when a credential ends. The default never expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Validity {
    pub issued_ms: Option<u64>,
    pub expires_ms: Option<u64>,
    pub signed_by: Option<SigningKeyId>,
}

impl Validity {
    /// Postpones the expiry, for clients that renew a credential only once it has expired.
    #[must_use]
    pub fn with_grace(mut self, grace: Duration) -> Self {
        let grace = crate::millis(grace);
        self.expires_ms = self.expires_ms.map(|end| end.saturating_add(grace));
        self
    }

    /// Returns rights with this lifetime.
    pub fn rights(self, subject: Option<Arc<str>>, grants: Arc<Grants>) -> Rights {
        Rights {
            subject,
            grants,
            issued_ms: self.issued_ms,
            expires_ms: self.expires_ms,
            key: None,
            signed_by: self.signed_by,
        }
    }

    /// Returns the rights of a permit for one topic, which end when its tenant is revoked.
    pub fn permit_rights(self, subject: Option<Arc<str>>, topic: &TopicName) -> Rights {
        let grants = Grants {
            subscribe: Vec::from_iter(topic.as_str().parse().ok()),
            ..Grants::default()
        };
        self.rights(subject, Arc::new(grants))
    }
}

impl From<&Rights> for Validity {
    fn from(rights: &Rights) -> Self {
        Self {
            issued_ms: rights.issued_ms,
            expires_ms: rights.expires_ms,
            signed_by: rights.signed_by,
        }
    }
}
