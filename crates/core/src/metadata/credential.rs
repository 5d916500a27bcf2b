//! The credentials that the cluster stores: API keys, indexed by their digest, and the subjects
//! and tenants whose tokens were revoked. Each node checks clients against its newest view.

mod revocations;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::code::Code;
use crate::grant::{Grants, Rights};
pub use crate::name::check_subject;
use crate::receipt::Refusal;

pub use crate::grant::KeyDigest;
pub use revocations::{CLOCK_TOLERANCE_MS, Revocations, Revoked};

/// The subject of an API key is this prefix and its name.
const KEY_PREFIX: &str = "$key.";

/// Returns true if a subject is that of an API key.
pub fn is_api_key(subject: &str) -> bool {
    subject.starts_with(KEY_PREFIX)
}

/// An API key, without the secret itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKey {
    /// A unique name, chosen by the operator.
    pub name: String,
    pub grants: Arc<Grants>,
    /// When the key was created and when it expires, in Unix milliseconds.
    pub made_ms: u64,
    pub expires_ms: Option<u64>,
    /// The subject that created it, which is empty for a caller without a credential. It is `None`
    /// if the key was created below feature level 11.
    pub made_by: Option<String>,
}

impl ApiKey {
    /// Maximum length of a name, in bytes.
    pub const MAX_NAME: usize = 64;
    /// Maximum number of patterns in one list. Tokens may have more, but every replica applies this
    /// limit to a command, so raising it would make nodes of different releases disagree.
    pub const MAX_PATTERNS: usize = 64;
    /// Maximum total size of the patterns. Every node stores all keys and receives them in one
    /// message.
    pub const MAX_BYTES: usize = 8 << 10;

    /// Validates the name and the grants. All nodes validate commands with this, so it is part of
    /// the replicated format and must not change.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=Self::MAX_NAME).contains(&self.name.len()) || !self.name.bytes().all(is_allowed) {
            return Err(
                "a key's name must have 1 to 64 characters of a-z, A-Z, 0-9, `.`, `_`, `-`",
            );
        }
        let grants = &self.grants;
        let lists = [
            &grants.subscribe,
            &grants.publish,
            &grants.history,
            &grants.presence,
            &grants.delete,
            &grants.author,
        ];
        if lists.iter().any(|list| list.len() > Self::MAX_PATTERNS) {
            return Err("a key can have at most 64 patterns of each kind");
        }
        let texts = lists.into_iter().flatten().map(|one| one.as_str().len());
        if texts.sum::<usize>() > Self::MAX_BYTES {
            return Err("a key can have at most 8 KiB of patterns");
        }
        if !grants.admin && lists.iter().all(|list| list.is_empty()) {
            return Err("a key that allows nothing is useless: give it topics, or `admin`");
        }
        Ok(())
    }

    /// Returns true if the key has expired.
    pub fn is_over(&self, wall_ms: u64) -> bool {
        self.expires_ms.is_some_and(|end| wall_ms >= end)
    }
}

/// All credentials that the metadata group stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The version of the view that last changed them.
    pub version: u64,
    pub keys: BTreeMap<KeyDigest, ApiKey>,
    pub revoked: Revocations,
}

impl Credentials {
    /// Maximum number of API keys in a cluster.
    pub const MAX_KEYS: usize = 1_000;
    /// Maximum number of subjects that are revoked at the same time.
    pub const MAX_REVOKED: usize = 100_000;

    /// Returns true if a client may have lost rights since `before`.
    pub fn has_revocations_since(&self, before: &Self) -> bool {
        let is_gone = |digest| !self.keys.contains_key(digest);
        self.revoked != before.revoked || before.keys.keys().any(is_gone)
    }

    /// Describes what an operator has to do about the revocations, by a short name for each problem.
    pub fn problems(&self, wall_ms: u64) -> Vec<(&'static str, String)> {
        let rows = || self.revoked.rows();
        let mut problems = Vec::new();
        let ahead = rows().filter(|(_, row)| row.is_ahead(wall_ms)).count();
        if ahead > 0 {
            let remark = format!(
                "has revocations that are dated in the future ({ahead}), so their users' new tokens are \
                 refused too. If this node's clock is right, find them with `fanfare token revocation \
                 list`, and revoke those users again"
            );
            problems.push(("ahead", remark));
        }
        let (count, max) = (
            rows().filter(|(_, row)| row.expiry_ms() > wall_ms).count(),
            Self::MAX_REVOKED,
        );
        if count >= max / 10 * 9 {
            let remark = format!(
                "has {count} revoked subjects, and at {max} further revocations fail. Lift those that are \
                 no longer needed (`fanfare token revocation lift`), and lower `auth.max_lifetime` so that \
                 new ones expire sooner"
            );
            problems.push(("full", remark));
        }
        problems
    }

    /// Looks up a key by its name.
    pub fn named(&self, name: &str) -> Option<(&KeyDigest, &ApiKey)> {
        self.keys.iter().find(|(_, key)| key.name == name)
    }

    /// Returns the rights of a key, or `None` if the key is unknown, revoked or expired.
    pub fn rights(&self, digest: KeyDigest, wall_ms: u64) -> Option<Rights> {
        let key = self.keys.get(&digest).filter(|key| !key.is_over(wall_ms))?;
        Some(Rights {
            subject: Some(format!("{KEY_PREFIX}{}", key.name).into()),
            grants: Arc::clone(&key.grants),
            issued_ms: None,
            expires_ms: key.expires_ms,
            key: Some(digest),
            signed_by: None,
        })
    }

    /// Rejects rights that have expired or were revoked.
    pub fn check(&self, rights: &Rights, wall_ms: u64) -> Result<(), Refusal> {
        rights.check_time(wall_ms)?;
        let refuse = |why: &str| Err(Refusal::new(Code::Unauthenticated, why));
        if rights.key.is_some_and(|key| !self.keys.contains_key(&key)) {
            return refuse("the API key was revoked");
        }
        if !rights.is_token() {
            return Ok(());
        }
        let applies = |row: Revoked| revokes(row, rights, wall_ms);
        let of_subject = (rights.subject.as_deref()).and_then(|subject| self.revoked.get(subject));
        if of_subject.is_some_and(applies) {
            return refuse(
                "the tokens of this `sub` were revoked: get a new one, which must say when it was issued \
                 (`iat`)",
            );
        }
        match self
            .revoked
            .find_tenant(rights.grants.own_patterns(), applies)
        {
            None => Ok(()),
            Some(tenant) => refuse(&format!(
                "the tokens of the tenant `{tenant}` were revoked: get a new one, which must say when it \
                 was issued (`iat`)"
            )),
        }
    }
}

/// Returns true if a revocation applies to a token.
fn revokes(row: Revoked, rights: &Rights, wall_ms: u64) -> bool {
    let is_timeless = rights.signed_by.is_some() && rights.expires_ms.is_none();
    match rights.issued_ms {
        // A dialect's token without any time may be from before the revocation, however old that is.
        None if is_timeless && row.ends_ms.is_none() => true,
        issued_ms => row.covers(issued_ms, wall_ms),
    }
}

#[cfg(test)]
pub(crate) mod tests;
