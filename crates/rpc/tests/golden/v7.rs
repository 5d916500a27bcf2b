//! Version 7: feature level 7 adds credentials in the view, message authors, and the log index of
//! each message.

use std::sync::Arc;

use fanfare_core::credential::{ApiKey, KeyDigest, Revoked};
use fanfare_core::grant::Grants;
use fanfare_core::shard;
use fanfare_core::testing::retain;
use fanfare_core::view::Command;

use crate::log::{self, assert_log_matches_golden, assert_view_matches_golden, begin, place};

const MADE: u64 = 1_767_300_000_000;

pub(crate) fn bootstrap() -> Command {
    Command::Bootstrap(log::bootstrap(7, 1, 1))
}

pub(crate) fn key(first: u8, name: &str, grants: Grants, expires_ms: Option<u64>) -> Command {
    let mut digest = [7; 32];
    digest[0] = first;
    Command::PutKey {
        digest: KeyDigest(digest),
        key: ApiKey {
            name: name.to_owned(),
            grants: Arc::new(grants),
            made_ms: MADE,
            expires_ms,
            made_by: None,
        },
    }
}

/// Returns commands, ordered so that each has an effect.
fn commands() -> Vec<(&'static str, Command)> {
    let backend = Grants {
        subscribe: vec!["news".parse().unwrap()],
        publish: vec!["orders.>".parse().unwrap(), "chat.*".parse().unwrap()],
        history: vec![">".parse().unwrap()],
        ..Grants::default()
    };
    let operator = Grants {
        admin: true,
        ..Grants::default()
    };
    let row = Revoked::new(MADE + 500, MADE + 86_400_500);
    let subject = "anna".into();
    let name = "billing".to_owned();
    vec![
        ("bootstrap", bootstrap()),
        ("put_key", key(2, "billing", backend, None)),
        (
            "put_another",
            key(1, "ci", operator, Some(MADE + 3_600_000)),
        ),
        ("revoke", Command::Revoke { subject, row }),
        ("delete_key", Command::DeleteKey { name }),
    ]
}

#[test]
fn keys_are_created_and_keys_and_tokens_are_revoked() {
    assert_view_matches_golden("v7", commands());
}

/// Returns the same command as `place`, published with a token for `subject`.
fn by(subject: &str, drafts: &[(&str, &'static str)]) -> shard::Command {
    let mut command = place(drafts);
    if let shard::Command::Place(batch) = &mut command {
        for draft in &mut batch.drafts {
            draft.content.sign(Some(subject.into()));
        }
    }
    command
}

#[test]
fn messages_record_their_author_and_log_index() {
    let create = shard::Command::Create {
        topic: "orders".parse().unwrap(),
        own: retain(2),
    };
    let delete = shard::Command::Delete {
        topic: "chat".parse().unwrap(),
        epoch: None,
    };
    let log = vec![
        ("begin", 0, begin(6)),
        ("create", 1_000, create),
        ("place_below", 2_000, by("anna", &[("orders", "a")])),
        ("set_level", 3_000, shard::Command::SetLevel(7)),
        (
            "place_by",
            4_000,
            by("anna", &[("orders", "b"), ("chat", "c")]),
        ),
        ("place_by_nobody", 5_000, place(&[("orders", "d")])),
        (
            "place_again",
            6_000,
            by("anna", &[("orders", "a"), ("orders", "d")]),
        ),
        ("place_as_another", 7_000, by("ben", &[("orders", "b")])),
        ("delete", 8_000, delete),
        ("tick_forgets", 90_000_000, shard::Command::Tick),
        ("place_after", 90_001_000, by("ben", &[("orders", "e")])),
        ("repair", 90_002_000, shard::Command::Repair { seconds: 0 }),
    ];
    let shard = assert_log_matches_golden("v7", log);
    let info = shard.get(&"orders".parse().unwrap()).unwrap();
    assert_eq!(info.head.offset.0, 4);
}
