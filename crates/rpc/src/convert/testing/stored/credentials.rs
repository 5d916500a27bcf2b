//! Proptest strategies for API keys and revocations.

use std::sync::Arc;

use fanfare_core::credential::{ApiKey, Credentials, KeyDigest, Revoked};
use fanfare_core::grant::Grants;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;

use super::{id, number, pattern};

pub(super) fn key() -> impl Strategy<Value = ApiKey> {
    let patterns = || vec(pattern(), 0..3);
    let grants = (
        patterns(),
        patterns(),
        patterns(),
        patterns(),
        patterns(),
        any::<bool>(),
    );
    let grants = grants.prop_map(
        |(subscribe, publish, history, presence, delete, admin)| Grants {
            subscribe,
            publish,
            history,
            presence,
            delete,
            admin,
            ..Grants::default()
        },
    );
    made!(ApiKey {
        name: "[a-z.]{1,8}",
        grants: grants.prop_map(Arc::new),
        made_ms: number(),
        expires_ms: option::of(number()),
        made_by: option::of("[a-z]{0,8}"),
    })
}

pub(super) fn subject() -> impl Strategy<Value = Arc<str>> {
    "[a-z]{1,8}".prop_map(Arc::from)
}

pub(super) fn revoked() -> impl Strategy<Value = Revoked> {
    made!(Revoked {
        at_ms: number(),
        until_ms: number(),
        ends_ms: option::of(number()),
        other_ms: option::of(number()),
    })
}

pub(super) fn credentials() -> impl Strategy<Value = Credentials> {
    made!(Credentials {
        version: number(),
        keys: btree_map(id(KeyDigest), key(), 0..3),
        revoked: vec((subject(), revoked()), 0..3).prop_map(FromIterator::from_iter),
    })
}
