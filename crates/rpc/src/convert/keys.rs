//! API keys on the wire of administrators.

use std::time::Duration;

use fanfare_core::credential::ApiKey;
use fanfare_core::grant::Grants;

use super::Malformed;
use super::wire::{Each, Millis, Needed, Wire, wire};
use crate::keys::{KeyRow, MadeKey, NewKey};
use crate::pb::v1 as pb;

wire! {
    KeyRow = pb::ApiKey {
        name, subscribe in Each, publish in Each, history in Each, presence in Each, admin, made_ms, expires_ms
    }
    Vec<KeyRow> as keys = pb::ListKeysResponse { keys }
    NewKey as { name, subscribe, publish, history, presence, admin, lifetime: lifetime_ms } = pb::CreateKeyRequest {
        name, subscribe in Each, publish in Each, history in Each, presence in Each, admin, lifetime_ms in Lifetime
    }
    MadeKey as { text: key, row: made } = pb::CreateKeyResponse { key, made in Needed }
    // The wall clock up to which tokens were taken back, in ms.
    u64 as revoked_ms = pb::RevokeSubjectResponse { revoked_ms }
}

/// The form of a time in ms that is 0 if it has no end.
struct Lifetime(u64);

impl Wire<Lifetime> for Option<Duration> {
    fn to_wire(&self) -> Lifetime {
        let Millis(ms): Millis<Option<u64>> = self.to_wire();
        // One that ends at once is none without an end.
        Lifetime(ms.map_or(0, |ms| ms.max(1)))
    }

    fn of_wire(Lifetime(ms): Lifetime) -> Result<Self, Malformed> {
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
        } = key;
        let Grants {
            subscribe,
            publish,
            history,
            presence,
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
            admin: *admin,
            made_ms: *made_ms,
            expires_ms: *expires_ms,
        }
    }
}
