//! Conversions for API keys and revocations in the admin API.

use std::time::Duration;

use fanfare_core::credential::ApiKey;
use fanfare_core::grant::Grants;

use super::Malformed;
use super::wire::{Millis, Required, Unindexed, Wire, wire};
use crate::keys::{
    KeyRow, MadeKey, NewKey, NewRevocation, Revocation, RevocationPage, RevocationQuery,
    RevocationRow,
};
use crate::pb::v1 as pb;

wire! {
    KeyRow = pb::ApiKey {
        name, subscribe in Unindexed, publish in Unindexed, history in Unindexed, presence in Unindexed, delete in Unindexed, admin, made_ms, expires_ms, made_by
    }
    Vec<KeyRow> as keys = pb::ListKeysResponse { keys }
    NewKey as { name, subscribe, publish, history, presence, delete, admin, lifetime: lifetime_ms } = pb::CreateKeyRequest {
        name, subscribe in Unindexed, publish in Unindexed, history in Unindexed, presence in Unindexed, delete in Unindexed, admin, lifetime_ms in Lifetime
    }
    MadeKey as { text: key, row: made } = pb::CreateKeyResponse { key, made in Required }
    NewRevocation as { subject, topics, duration: duration_ms, caller_ms } = pb::RevokeSubjectRequest {
        subject, topics in Unindexed, duration_ms in Millis, caller_ms
    }
    Revocation = pb::RevokeSubjectResponse { revoked_ms, ends_ms }
    RevocationQuery = pb::ListRevocationsRequest { subject, after, limit }
    RevocationPage = pb::ListRevocationsResponse { revocations, more }
    RevocationRow = pb::Revocation { subject, revoked_ms, ends_ms, limited }
}

/// The wire form of a lifetime in milliseconds, where 0 means unlimited.
struct Lifetime(u64);

impl Wire<Lifetime> for Option<Duration> {
    fn to_wire(&self) -> Lifetime {
        let Millis(ms): Millis<Option<u64>> = self.to_wire();
        // Round up to 1 ms, because 0 would mean that the key never expires.
        Lifetime(ms.map_or(0, |ms| ms.max(1)))
    }

    fn from_wire(Lifetime(ms): Lifetime) -> Result<Self, Malformed> {
        Ok((ms > 0).then(|| Duration::from_millis(ms)))
    }
}

impl From<&ApiKey> for KeyRow {
    fn from(key: &ApiKey) -> Self {
        let ApiKey {
            name,
            grants,
            made_ms,
            expires_ms,
            made_by,
        } = key;
        let Grants {
            subscribe,
            publish,
            history,
            presence,
            delete,
            member_data: _,
            admin,
            open: _,
        } = &**grants;
        Self {
            name: name.clone(),
            subscribe: subscribe.clone(),
            publish: publish.clone(),
            history: history.clone(),
            presence: presence.clone(),
            delete: delete.clone(),
            admin: *admin,
            made_ms: *made_ms,
            expires_ms: *expires_ms,
            made_by: made_by.clone(),
        }
    }
}
