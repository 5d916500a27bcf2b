//! Who the other end of a connection has proven to be.

use std::time::Duration;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};

/// The certificate that the other end of a connection has shown, and proven to be its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown(pub(crate) CertificateDer<'static>);

impl Shown {
    /// True if it is for this name.
    pub fn is_for(&self, name: &str) -> bool {
        let (Ok(parsed), Ok(name)) = (
            ParsedCertificate::try_from(&self.0),
            ServerName::try_from(name),
        ) else {
            return false;
        };
        verify_server_name(&parsed, &name).is_ok()
    }

    /// Until when it is good, since 1970; `None`: that cannot be read in it.
    pub fn ends(&self) -> Option<Duration> {
        let CertificateError::ExpiredContext { not_after, .. } = self.error_at(u64::MAX)? else {
            return None;
        };
        Some(Duration::from_secs(not_after.as_secs()))
    }

    /// How long it is valid from its first day to its last; `None`: that cannot be read in it.
    pub fn lifetime(&self) -> Option<Duration> {
        let CertificateError::NotValidYetContext { not_before, .. } = self.error_at(0)? else {
            return None;
        };
        let begins = Duration::from_secs(not_before.as_secs());
        self.ends()?.checked_sub(begins)
    }

    /// rustls has no accessor for the dates, but it checks them before anything else and names them in its error.
    fn error_at(&self, seconds: u64) -> Option<CertificateError> {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let parsed = ParsedCertificate::try_from(&self.0).ok()?;
        let nobody = RootCertStore::empty();
        let verified = verify_server_cert_signed_by_trust_anchor(&parsed, &nobody, &[], time, &[]);
        let Err(rustls::Error::InvalidCertificate(error)) = verified else {
            return None;
        };
        Some(error)
    }
}
