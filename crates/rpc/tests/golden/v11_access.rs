//! Version 11: feature level 11 adds lifted and limited revocations, the creators of API keys and
//! hooks, and the revisions and older secrets of hooks.

use std::sync::Arc;

use fanfare_core::credential::{ApiKey, KeyDigest, Revoked};
use fanfare_core::grant::Grants;
use fanfare_core::hook::{HookChange, HookId, Rotation, Stamp};
use fanfare_core::shard::Secret;
use fanfare_core::testing::hook;
use fanfare_core::view::Command;

use crate::log::{assert_view_matches_golden, bootstrap};

const WALL_MS: u64 = 1_767_300_001_000;
const DAY: u64 = 86_400_000;

#[test]
fn the_view_keeps_limited_revocations_creators_and_older_secrets() {
    let stamp = |by: &str| Stamp {
        wall_ms: WALL_MS,
        by: by.to_owned(),
    };
    let mut hook = Box::new(hook("orders", &["orders.>"], &[]));
    hook.made = Some(stamp(""));
    let change = |change| Command::ChangeHook {
        id: HookId(2),
        change,
    };
    let rotate = |byte| HookChange {
        rotate: Some(Rotation {
            secret: Secret([byte; 32]),
            wall_ms: WALL_MS,
        }),
        stamp: Some(stamp("$key.ci")),
        ..HookChange::default()
    };
    let pause = HookChange {
        paused: Some(true),
        if_revision: Some(2),
        ..HookChange::default()
    };
    let key = ApiKey {
        name: "ci".to_owned(),
        grants: Arc::new(Grants {
            admin: true,
            ..Grants::default()
        }),
        made_ms: WALL_MS,
        expires_ms: None,
        made_by: Some("anna".to_owned()),
    };
    let revoke = |at_ms, ends_ms, other_ms| Command::Revoke {
        subject: "ben".into(),
        row: Revoked {
            ends_ms,
            other_ms,
            ..Revoked::new(at_ms, at_ms + DAY)
        },
    };
    let (digest, subject) = (KeyDigest([7; 32]), "ben".into());
    let commands = vec![
        ("bootstrap", Command::Bootstrap(bootstrap(11, 1, 1))),
        ("create_hook", Command::CreateHook { hook }),
        ("rotate", change(rotate(8))),
        ("rotate_again", change(rotate(9))),
        ("pause", change(pause)),
        ("put_key", Command::PutKey { digest, key }),
        ("revoke_ahead", revoke(WALL_MS + DAY, None, None)),
        (
            "revoke_limited",
            revoke(WALL_MS, Some(WALL_MS + 1_000), Some(7)),
        ),
        ("lift", Command::LiftRevocation { subject }),
    ];
    assert_view_matches_golden("v11/access", commands);
}
