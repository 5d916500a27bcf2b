//! Changes to the API keys and revoked subjects in the view. They are rarely written, and are
//! shared by all copies of the view.

use std::sync::Arc;

use super::{Refusal, View};
use crate::credential::{ApiKey, Credentials, KeyDigest, Revoked, check_subject};
use crate::level::{ACCESS_RECORDS, OUTBOUND, TENANT_ERASURE};
use crate::quota::TenantName;

impl View {
    /// Adds an API key. Repeating the command changes nothing.
    pub(super) fn put_key(&mut self, digest: KeyDigest, key: &ApiKey) -> Result<u64, Refusal> {
        key.check().map_err(|_| Refusal::BadKey)?;
        let known = &self.credentials;
        match known.keys.get(&digest) {
            Some(same) if same == key => return Ok(self.version),
            Some(_) => return Err(Refusal::KeyExists),
            None if known.named(&key.name).is_some() => return Err(Refusal::KeyExists),
            None => {}
        }
        let is_left = |one: &ApiKey| !one.is_over(key.made_ms);
        let full = known.keys.len() >= Credentials::MAX_KEYS;
        if full && known.keys.values().all(is_left) {
            return Err(Refusal::KeysFull);
        }
        let credentials = Arc::make_mut(&mut self.credentials);
        if full {
            credentials.keys.retain(|_, one| is_left(one));
        }
        credentials.keys.insert(digest, key.clone());
        Ok(self.credentials_changed())
    }

    pub(super) fn delete_key(&mut self, name: &str) -> Result<u64, Refusal> {
        let known = self.credentials.named(name).map(|(digest, _)| *digest);
        let digest = known.ok_or(Refusal::NoSuchKey)?;
        Arc::make_mut(&mut self.credentials).keys.remove(&digest);
        Ok(self.credentials_changed())
    }

    /// Revokes a subject's tokens. Of two revocations of one subject, the later times apply.
    pub(super) fn revoke(&mut self, subject: &str, new: Revoked) -> Result<u64, Refusal> {
        self.check_revocable(subject)?;
        let known = &self.credentials.revoked;
        let old = known.get(subject);
        let renewed = old.filter(|_| self.level >= ACCESS_RECORDS);
        let renewed = renewed.map(|old| old.renewed(new));
        let is_in_effect = |old: Revoked| match renewed {
            Some(row) => row == old,
            None => old.at_ms >= new.at_ms && old.until_ms >= new.until_ms,
        };
        if old.is_some_and(is_in_effect) {
            return Ok(self.version);
        }
        let full = old.is_none() && known.count() >= Credentials::MAX_REVOKED;
        if full && !known.has_expired(new.at_ms) {
            return Err(Refusal::RevokedFull);
        }
        let revoked = &mut Arc::make_mut(&mut self.credentials).revoked;
        // The tokens of dialects may never expire, so a row stays until its room is needed.
        if full || self.level < OUTBOUND {
            revoked.remove_expired(new.at_ms);
        }
        let old = revoked.get(subject).unwrap_or(new);
        let row = renewed.unwrap_or(Revoked {
            at_ms: old.at_ms.max(new.at_ms),
            until_ms: old.until_ms.max(new.until_ms),
            ..new
        });
        revoked.insert(subject, row);
        Ok(self.credentials_changed())
    }

    /// A tenant must be declared, so that a slip such as `t` cannot stand for all of them.
    fn check_revocable(&self, subject: &str) -> Result<(), Refusal> {
        match TenantName::from_subject(subject).filter(|_| self.level >= TENANT_ERASURE) {
            Some(tenant) if self.quotas.limits_of(tenant.name()).is_some() => Ok(()),
            Some(_) => Err(Refusal::NoSuchTenant),
            None => check_subject(subject).map_err(|_| Refusal::BadSubject),
        }
    }

    /// Removes the revocation of a subject, if it has one.
    pub(super) fn lift_revocation(&mut self, subject: &str) -> u64 {
        if self.credentials.revoked.get(subject).is_none() {
            return self.version;
        }
        Arc::make_mut(&mut self.credentials).revoked.remove(subject);
        self.credentials_changed()
    }

    fn credentials_changed(&mut self) -> u64 {
        let version = self.changed();
        Arc::make_mut(&mut self.credentials).version = version;
        version
    }
}

#[cfg(test)]
mod tests;
