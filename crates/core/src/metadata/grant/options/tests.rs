use std::sync::Arc;

use super::*;
use crate::grant::KeyDigest;
use crate::testing::topic;

fn token(subject: &str, grants: Grants) -> Rights {
    Rights {
        subject: Some(subject.into()),
        ..Rights::anonymous(Arc::new(grants))
    }
}

fn api_key() -> Rights {
    Rights {
        key: Some(KeyDigest([1; 32])),
        ..token("$key.backend", Grants::default())
    }
}

fn set(name: &str) -> DraftOptions {
    Action::Set(name.parse().unwrap()).into()
}

fn unset(name: &str) -> DraftOptions {
    Action::Unset(name.parse().unwrap()).into()
}

/// Returns `allowed`, or the code and the field of the refusal.
fn outcome(rights: &Rights, options: &DraftOptions, rule: StateRule) -> String {
    match rights.check_options(&topic("board.7"), options, rule) {
        Ok(()) => "allowed".to_owned(),
        Err(why) => format!("{} {}", why.code, why.field.unwrap()),
    }
}

#[test]
fn under_own_a_token_changes_only_the_names_of_its_escaped_subject() {
    let anna = token("anna", Grants::default());
    let dotted = token("anna.b", Grants::default());
    for (rights, name, is_allowed) in [
        (&anna, "anna", true),
        (&anna, "anna.like.7", true),
        (&anna, "annabel", false),
        (&anna, "like.anna", false),
        (&anna, "anna%2Eb", false),
        (&dotted, "anna%2Eb.like", true),
        (&dotted, "anna.b", false),
        (&Rights::default(), "anna", false),
    ] {
        let expected = if is_allowed {
            ["allowed", "allowed"]
        } else {
            ["forbidden set", "forbidden unset"]
        };
        let both = [set(name), unset(name)];
        let under = |rule| both.each_ref().map(|one| outcome(rights, one, rule));
        assert_eq!(under(StateRule::Own), expected, "{name}");
        assert_eq!(under(StateRule::Shared), ["allowed", "allowed"], "{name}");
    }
}

#[test]
fn without_the_rule_a_token_changes_no_value_of_another_user_and_removes_none() {
    let anna = token("anna", Grants::default());
    let off = |options| outcome(&anna, &options, StateRule::Off);
    assert_eq!(off(unset("anna")), "forbidden unset");
    assert_eq!(off(set("ben")), "invalid_argument set");
    assert_eq!(off(set("anna")), "allowed", "the shard decides");
}

#[test]
fn api_keys_and_holders_of_delete_change_every_value() {
    let moderator = |pattern: &str| {
        let grants = Grants {
            delete: vec![pattern.parse().unwrap()],
            ..Grants::default()
        };
        token("dora", grants)
    };
    let open = Rights::anonymous(Arc::new(Grants::open()));
    for rights in [api_key(), moderator("board.*"), open] {
        for rule in [StateRule::Own, StateRule::Off] {
            assert_eq!(outcome(&rights, &set("anna"), rule), "allowed");
            assert_eq!(outcome(&rights, &unset("anna"), rule), "allowed");
        }
    }
    let elsewhere = outcome(&moderator("chat.*"), &set("anna"), StateRule::Own);
    assert_eq!(elsewhere, "forbidden set");
}

#[test]
fn only_an_administrator_abandons_a_topic() {
    let admin = Grants {
        admin: true,
        ..Grants::default()
    };
    let admin = token("root", admin);
    for reason in EndReason::ALL {
        let options: DraftOptions = Action::End(reason).into();
        let expected = if reason == EndReason::Abandoned {
            "forbidden end"
        } else {
            "allowed"
        };
        assert_eq!(outcome(&api_key(), &options, StateRule::Off), expected);
        assert_eq!(outcome(&admin, &options, StateRule::Off), "allowed");
    }
}

#[test]
fn an_author_needs_its_grant_for_the_topic_and_owns_no_names() {
    let by_anna = |mut options: DraftOptions| {
        options.author = Some("anna".into());
        options
    };
    let backend = |pattern: &str| {
        let grants = Grants {
            author: vec![pattern.parse().unwrap()],
            ..Grants::default()
        };
        token("backend", grants)
    };
    let plain = by_anna(DraftOptions::default());
    let of = |rights: &Rights| outcome(rights, &plain, StateRule::Off);
    assert_eq!(of(&backend("board.*")), "allowed");
    for rights in [backend("chat.*"), api_key(), Rights::default()] {
        assert_eq!(of(&rights), "forbidden author");
    }
    let hers = outcome(&backend("board.*"), &by_anna(set("anna")), StateRule::Own);
    assert_eq!(hers, "forbidden set");
}

#[test]
fn a_node_that_will_close_knows_what_it_will_refuse() {
    let closing = Rights::anonymous(Arc::new(Grants::open_until(Some(Grants::default()))));
    let will_deny = |rule| closing.will_deny_options(&topic("board.7"), &set("anna"), rule);
    assert_eq!(outcome(&closing, &set("anna"), StateRule::Own), "allowed");
    assert!(will_deny(StateRule::Own) && !will_deny(StateRule::Shared));
}

#[test]
fn a_voter_cannot_end_a_poll_in_which_users_own_their_values() {
    let anna = token("anna", Grants::default());
    let end: DraftOptions = Action::End(EndReason::Done).into();
    assert_eq!(outcome(&anna, &end, StateRule::Own), "forbidden end");
    assert_eq!(outcome(&anna, &end, StateRule::Shared), "allowed");
    assert_eq!(outcome(&api_key(), &end, StateRule::Own), "allowed");
}
