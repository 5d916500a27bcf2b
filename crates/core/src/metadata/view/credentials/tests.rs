use super::*;
use crate::credential::tests::key;
use crate::grant::{Rights, SigningKeyId};
use crate::quota::QuotaLimits;
use crate::testing::{cluster, cluster_at, done, quota, refused};
use crate::view::Command;

const DAY: u64 = 86_400_000;
const NOW: u64 = 1_000 * DAY;
const MINUTE: u64 = 60_000;

fn put(n: u64, key: ApiKey) -> Command {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&n.to_be_bytes());
    let digest = KeyDigest(digest);
    Command::PutKey { digest, key }
}

fn revoke(subject: &str, at_ms: u64) -> Command {
    Command::Revoke {
        subject: subject.into(),
        row: Revoked::new(at_ms, at_ms + DAY),
    }
}

fn revoke_anna(at_ms: u64, ends_ms: Option<u64>, other_ms: Option<u64>) -> Command {
    let row = Revoked {
        ends_ms,
        other_ms,
        ..Revoked::new(at_ms, at_ms + DAY)
    };
    let subject = "anna".into();
    Command::Revoke { subject, row }
}

/// Returns true if a token of a dialect, which never expires, is accepted for Anna.
fn accepts(view: &View, issued_ms: Option<u64>, wall_ms: u64) -> bool {
    let rights = Rights {
        subject: Some("anna".into()),
        issued_ms,
        signed_by: Some(SigningKeyId(1)),
        ..Rights::default()
    };
    view.credentials.check(&rights, wall_ms).is_ok()
}

#[test]
fn a_key_name_is_unique_until_the_key_is_deleted() {
    let mut view = cluster(1, 4);
    let billing = put(1, key("billing", 0, None));
    let version = done(&mut view, &billing);
    assert_eq!(done(&mut view, &billing), version, "repeated");
    let same = put(2, key("billing", 0, None));
    assert_eq!(refused(&mut view, &same), Refusal::KeyExists);
    let bad = refused(&mut view, &put(3, key("two words", 0, None)));
    assert_eq!(bad, Refusal::BadKey);
    let name = "billing".to_owned();
    let delete = Command::DeleteKey { name };
    let gone = done(&mut view, &delete);
    assert_eq!(view.credentials.version, gone);
    assert_eq!(refused(&mut view, &delete), Refusal::NoSuchKey);
    done(&mut view, &same);
}

#[test]
fn a_full_table_drops_expired_keys() {
    let mut view = cluster(1, 4);
    for n in 1..=Credentials::MAX_KEYS as u64 {
        let end = (n == 7).then_some(DAY);
        done(&mut view, &put(n, key(&format!("k{n}"), 0, end)));
    }
    let next = |made_ms| put(5_000, key("next", made_ms, None));
    assert_eq!(refused(&mut view, &next(DAY - 1)), Refusal::KeysFull);
    done(&mut view, &next(DAY));
    assert!(view.credentials.named("k7").is_none());
    assert_eq!(view.credentials.keys.len(), Credentials::MAX_KEYS);
}

#[test]
fn from_level_10_an_old_revocation_stays_while_there_is_room() {
    for (level, stays) in [(OUTBOUND - 1, false), (OUTBOUND, true)] {
        let mut view = cluster_at(level, 1, 4);
        done(&mut view, &revoke("anna", 1_000));
        done(&mut view, &revoke("ben", 2 * DAY));
        assert_eq!(view.credentials.revoked.get("anna").is_some(), stays);
    }
}

#[test]
fn revocations_live_as_long_as_the_tokens_they_end() {
    let mut view = cluster(1, 4);
    let version = done(&mut view, &revoke("anna", 1_000));
    assert_eq!(done(&mut view, &revoke("anna", 1_000)), version);
    done(&mut view, &revoke("anna", 5_000));
    done(&mut view, &revoke("anna", 2_000));
    assert_eq!(view.credentials.revoked.get("anna").unwrap().at_ms, 5_000);
    let program = refused(&mut view, &revoke("$key.x", 1));
    assert_eq!(program, Refusal::BadSubject);
    let mut full = view.credentials.revoked.sorted();
    let (_, row) = full[0];
    full.extend((1..Credentials::MAX_REVOKED).map(|n| (n.to_string().into(), row)));
    Arc::make_mut(&mut view.credentials).revoked = full.into_iter().collect();
    assert_eq!(
        refused(&mut view, &revoke("ben", 6_000)),
        Refusal::RevokedFull
    );
    done(&mut view, &revoke("anna", 6_000));
    done(&mut view, &revoke("ben", 5_000 + DAY));
    assert_eq!(view.credentials.revoked.count(), 2);
}

#[test]
fn a_lifted_revocation_refuses_nothing() {
    let mut view = cluster_at(ACCESS_RECORDS, 1, 4);
    done(&mut view, &revoke("anna", NOW));
    assert!(!accepts(&view, None, NOW + 2 * DAY));
    let subject = "anna".into();
    let lift = Command::LiftRevocation { subject };
    assert_eq!(done(&mut view, &lift), done(&mut view, &lift));
    assert!(accepts(&view, None, NOW));
    assert_eq!(view.credentials.revoked, Default::default());
    for command in [lift, revoke_anna(NOW, Some(NOW + 1), None)] {
        let early = refused(&mut cluster_at(OUTBOUND, 1, 4), &command);
        assert!(matches!(early, Refusal::LevelBelow { needs: 11, .. }));
    }
}

#[test]
fn a_limited_revocation_ends_for_tokens_without_a_time_but_shortens_no_other() {
    let mut view = cluster_at(ACCESS_RECORDS, 1, 4);
    let limited = |at_ms| revoke_anna(at_ms, Some(at_ms + MINUTE), None);
    done(&mut view, &limited(NOW));
    assert!(!accepts(&view, None, NOW + MINUTE - 1) && accepts(&view, None, NOW + MINUTE));
    assert!(!accepts(&view, Some(NOW - MINUTE), NOW + MINUTE));
    done(&mut view, &revoke("anna", NOW + DAY));
    done(&mut view, &limited(NOW + DAY + MINUTE));
    assert!(!accepts(&view, None, NOW + 2 * DAY - 1) && accepts(&view, None, NOW + 2 * DAY));
}

#[test]
fn a_revocation_with_one_wrong_and_one_right_date_acts_as_the_right_one() {
    for wrong in [NOW - 400 * DAY, NOW + 400 * DAY] {
        for (at_ms, other_ms) in [(wrong, NOW), (NOW, wrong)] {
            let mut view = cluster_at(ACCESS_RECORDS, 1, 4);
            let revoke = revoke_anna(at_ms, Some(at_ms + MINUTE), Some(other_ms));
            assert_eq!(done(&mut view, &revoke), done(&mut view, &revoke));
            let later = NOW + 2 * MINUTE;
            assert!(!accepts(&view, Some(NOW - MINUTE), later));
            assert!(accepts(&view, Some(later), later));
            assert!(!accepts(&view, None, NOW) && accepts(&view, None, later));
            assert_eq!(view.credentials.problems(later), []);
        }
    }
}

#[test]
fn a_revocation_from_the_future_is_a_problem_until_it_is_repeated() {
    let (mut view, future) = (cluster_at(ACCESS_RECORDS, 1, 4), NOW + 400 * DAY);
    done(&mut view, &revoke("anna", future));
    assert!(matches!(view.credentials.problems(NOW)[..], [("ahead", _)]));
    done(&mut view, &revoke("anna", NOW));
    assert_eq!(view.credentials.problems(NOW), []);
    assert!(accepts(&view, Some(NOW + MINUTE), NOW + MINUTE));
    assert!(!accepts(&view, Some(NOW - MINUTE), NOW + MINUTE));
    // The second clock may have been the wrong one.
    assert!(!accepts(&view, Some(future - MINUTE), future));
}

#[test]
fn only_a_declared_tenant_is_revoked_but_any_is_lifted() {
    let (mut view, acme) = (cluster(1, 4), revoke("$tenant.t.acme", NOW));
    assert_eq!(refused(&mut view, &acme), Refusal::NoSuchTenant);
    let quota = quota("t.*.>", QuotaLimits::default());
    let (pattern, merge) = (quota.pattern.clone(), false);
    done(&mut view, &Command::PutQuota { quota, merge });
    for slip in ["$tenant.t", "$tenant.acme", "$tenant.t.acme.chat"] {
        let refusal = refused(&mut view, &revoke(slip, NOW));
        assert_eq!(refusal, Refusal::NoSuchTenant, "{slip}");
    }
    done(&mut view, &acme);
    done(&mut view, &Command::DeleteQuota { pattern });
    assert_eq!(view.credentials.revoked.count(), 1);
    let subject = "$tenant.t.acme".into();
    done(&mut view, &Command::LiftRevocation { subject });
    assert_eq!(view.credentials.revoked, Default::default());
    let early = refused(&mut cluster_at(OUTBOUND, 1, 4), &acme);
    assert_eq!(early, Refusal::BadSubject);
}
