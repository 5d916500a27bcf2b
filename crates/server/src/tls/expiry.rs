//! Warns of expiring certificates in good time, with the command that renews them.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use fanfare_host::{Certificate, Clock, PeerCertificate};
use humantime::format_rfc3339_seconds;

use super::Names;
use crate::config::Config;
use crate::metrics::Metrics;

const DAY: Duration = Duration::from_secs(86_400);
/// A certificate is reported this long before it expires, or in the last third of its lifetime if
/// that is shorter.
const WARNING_PERIOD: Duration = Duration::from_secs(14 * 86_400);

/// Returns the wall clock time since the Unix epoch.
pub(super) fn now(clock: &dyn Clock) -> Duration {
    Duration::from_millis(clock.wall_ms())
}

/// Returns a warning if the certificate has expired or soon will.
pub fn ends_soon(shown: &PeerCertificate, now: Duration) -> Option<String> {
    let ends = shown.ends()?;
    let date = || format_rfc3339_seconds(UNIX_EPOCH + ends);
    if ends < now {
        return Some(format!("it expired on {}", date()));
    }
    let left = ends - now;
    let soon = shown
        .lifetime()
        .map_or(WARNING_PERIOD, |lifetime| WARNING_PERIOD.min(lifetime / 3));
    (left < soon).then(|| match left.as_secs() / DAY.as_secs() {
        0 => format!("it expires within a day, on {}", date()),
        1 => format!("it expires in 1 day, on {}", date()),
        days => format!("it expires in {days} days, on {}", date()),
    })
}

/// Tracks the expiry of one port's certificate.
pub(super) struct Expiry {
    /// The configuration key of the port's `tls` section.
    pub(super) key: &'static str,
    pub(super) file: PathBuf,
    certificate: Certificate,
    cluster: String,
    node: String,
    /// Monotonic time of the last logged warning.
    pub(super) last_warned: Option<Duration>,
}

impl Expiry {
    pub(super) fn new(
        key: &'static str,
        file: &Path,
        certificate: &Certificate,
        config: &Config,
    ) -> Self {
        Self {
            key,
            file: file.to_owned(),
            certificate: certificate.clone(),
            cluster: config.cluster.clone(),
            node: config.name.clone(),
            last_warned: None,
        }
    }

    /// Replaces the certificate after a renewal.
    pub(super) fn renewed(&mut self, certificate: Certificate) {
        (self.certificate, self.last_warned) = (certificate, None);
    }

    pub(super) fn has_expired(&self, now: Duration) -> bool {
        let ends = self
            .certificate
            .peer_certificate()
            .and_then(|shown| shown.ends());
        ends.is_some_and(|ends| ends < now)
    }

    /// Returns the warning of [`ends_soon`] with instructions for renewal.
    pub(super) fn warning(&self, now: Duration) -> Option<String> {
        let shown = self.certificate.peer_certificate()?;
        let when = ends_soon(&shown, now)?;
        let (cluster, node) = (&self.cluster, &self.node);
        let ours = shown.is_for(&Names::of(cluster, node).node);
        let what = match ours {
            true => format!(
                "create a new one with `fanfare cluster cert --cluster {cluster} {node} --renew --dir DIR`, \
                 using the directory that has `ca.key`"
            ),
            false => "get a new one from its authority".to_owned(),
        };
        Some(format!("{when}: {what}, and replace this file"))
    }

    /// Updates the metrics and the remark, and logs an approaching expiry once a day.
    pub(super) fn report(&mut self, clock: &dyn Clock, metrics: &Metrics) {
        let (now, at) = (now(clock), clock.now());
        let port = self.key.split('.').next().unwrap_or(self.key);
        let shown = self.certificate.peer_certificate();
        if let Some(ends) = shown.as_ref().and_then(PeerCertificate::ends) {
            metrics.certificates.set(port, ends.saturating_sub(now));
        }
        if let Some(lifetime) = shown.as_ref().and_then(PeerCertificate::lifetime) {
            metrics.certificate_lifetimes.set(port, lifetime);
        }
        let warning = self.warning(now);
        let remark = warning.as_ref();
        let remark = remark.map(|why| format!("the certificate of `{port}`: {why}"));
        metrics.remarks.set(self.key, remark);
        if self
            .last_warned
            .is_some_and(|last_warned| at < last_warned.saturating_add(DAY))
        {
            return;
        }
        let Some(why) = warning else { return };
        self.last_warned = Some(at);
        let (key, file) = (self.key, self.file.display());
        match self.has_expired(now) {
            true => {
                tracing::error!(key, %file, %why, "a certificate has expired: clients and nodes that check it \
                                                   refuse this node")
            }
            false => tracing::warn!(key, %file, %why, "a certificate expires soon"),
        }
    }
}
