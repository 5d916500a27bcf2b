use super::*;

const NOW: u64 = 1_767_300_000_500;
const DAY: u64 = 86_400_000;

pub(crate) fn key(name: &str, made_ms: u64, expires_ms: Option<u64>) -> ApiKey {
    let grants = Grants {
        publish: vec!["orders.>".parse().unwrap()],
        ..Grants::default()
    };
    ApiKey {
        name: name.to_owned(),
        grants: Arc::new(grants),
        made_ms,
        expires_ms,
        made_by: None,
    }
}

fn token(subject: &str, issued_ms: Option<u64>) -> Rights {
    Rights {
        subject: Some(subject.into()),
        issued_ms,
        ..Rights::default()
    }
}

#[test]
fn a_revocation_covers_tokens_issued_up_to_its_second() {
    let row = Revoked::new(NOW, NOW + DAY);
    let known = Credentials {
        revoked: Revocations::from_iter([("anna".into(), row)]),
        ..Credentials::default()
    };
    let good = |subject, issued, at| known.check(&token(subject, issued), at).is_ok();
    let second = NOW / 1_000 * 1_000;
    assert!(!good("anna", Some(second - 1_000), NOW) && !good("anna", Some(second), NOW));
    assert!(good("anna", Some(second + 1_000), NOW));
    // A token without `iat` is refused until all tokens from before the revocation have
    // expired.
    assert!(!good("anna", None, NOW + DAY - 1) && good("anna", None, NOW + DAY));
    assert!(good("ben", None, NOW));
    let never_expires = Rights {
        signed_by: Some(crate::grant::SigningKeyId(1)),
        ..token("anna", None)
    };
    assert!(known.check(&never_expires, NOW + 2 * DAY).is_err());
    assert!(known.check(&Rights::default(), NOW).is_ok(), "nobody");
}

#[test]
fn a_key_is_valid_until_it_expires_or_is_deleted() {
    let digest = KeyDigest([7; 32]);
    let key = key("billing", NOW, Some(NOW + DAY));
    let mut known = Credentials {
        keys: [(digest, key)].into(),
        ..Credentials::default()
    };
    assert_eq!(known.rights(KeyDigest([8; 32]), NOW), None);
    assert_eq!(known.rights(digest, NOW + DAY), None);
    let rights = known.rights(digest, NOW).unwrap();
    assert_eq!(rights.subject.as_deref(), Some("$key.billing"));
    assert!(known.check(&rights, NOW + DAY - 1).is_ok());
    let code = |known: &Credentials, at| known.check(&rights, at).unwrap_err().code;
    assert_eq!(code(&known, NOW + DAY), Code::Unauthenticated);
    let before = known.clone();
    assert!(!known.has_revocations_since(&Credentials::default()));
    known.keys.clear();
    assert!(known.has_revocations_since(&before));
    assert_eq!(code(&known, NOW), Code::Unauthenticated);
}

#[test]
fn a_nearly_full_table_is_a_problem_until_its_rows_expire() {
    let row = Revoked::new(NOW, NOW + DAY);
    let with = |count: usize| Credentials {
        revoked: (0..count).map(|n| (n.to_string().into(), row)).collect(),
        ..Credentials::default()
    };
    assert_eq!(with(89_999).problems(NOW), []);
    let known = with(90_000);
    assert!(matches!(known.problems(NOW)[..], [("full", _)]));
    assert_eq!(known.problems(NOW + DAY), []);
}

fn with_revoked_acme() -> Credentials {
    let row = ("$tenant.t.acme".into(), Revoked::new(NOW, NOW + DAY));
    Credentials {
        revoked: Revocations::from_iter([row]),
        ..Credentials::default()
    }
}

/// Returns grants with one pattern in the last of the lists, and another before it.
fn granting(pattern: &str) -> Arc<Grants> {
    Arc::new(Grants {
        subscribe: vec!["t.other.>".parse().unwrap()],
        delete: vec![pattern.parse().unwrap()],
        ..Grants::default()
    })
}

#[test]
fn revoking_a_tenant_ends_the_earlier_tokens_with_a_grant_below_it() {
    let known = with_revoked_acme();
    let check = |pattern, issued_ms| {
        let rights = Rights {
            grants: granting(pattern),
            ..token("anna", issued_ms)
        };
        known.check(&rights, NOW + 5_000)
    };
    for below in ["t.acme.>", "t.acme.*", "t.acme.chat.7", "t.acme.*.note"] {
        let refusal = check(below, Some(NOW)).unwrap_err();
        assert!(refusal.detail.contains("`t.acme` were revoked"), "{below}");
        assert!(check(below, None).is_err() && check(below, Some(NOW + 1_000)).is_ok());
    }
    for other in [
        ">",
        "t.>",
        "t.*.chat",
        "*.acme.>",
        "t.acme",
        "t.acme2.>",
        "u.t.acme.>",
    ] {
        assert_eq!(check(other, Some(NOW)), Ok(()), "{other}");
    }
}

#[test]
fn revoking_a_tenant_spares_api_keys_and_what_everybody_is_granted() {
    let (mut known, digest, public) = (
        with_revoked_acme(),
        KeyDigest([7; 32]),
        granting("t.acme.faq"),
    );
    let backend = ApiKey {
        grants: granting("t.acme.>"),
        ..key("backend", 0, None)
    };
    known.keys.insert(digest, backend);
    let anna = |pattern| Rights {
        grants: granting(pattern),
        ..token("anna", Some(NOW))
    };
    for spared in [
        known.rights(digest, NOW).unwrap(),
        Rights::anonymous(Arc::clone(&public)),
        anna("news").and(&public).and(&public),
    ] {
        assert_eq!(known.check(&spared, NOW), Ok(()), "{spared:?}");
    }
    assert!(known.check(&anna("t.acme.faq").and(&public), NOW).is_err());
}
