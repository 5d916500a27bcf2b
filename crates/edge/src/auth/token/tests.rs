//! Tests of tokens that an issuer signs with a key pair. Tokens signed with a secret are tested
//! over HTTP.

mod providers;

use std::time::Duration;

use fanfare_core::grant::Act;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};

use super::*;

const NOW: u64 = 1_800_000_000_000;

fn rules() -> TokenRules {
    TokenRules {
        claim: "fanfare".to_owned(),
        subject_claim: "sub".to_owned(),
        issuers: vec!["https://login.example".to_owned()],
        audiences: Vec::new(),
        clock_skew: Duration::from_secs(10),
        max_lifetime: Duration::from_secs(86_400),
        user: Templates {
            subscribe: vec!["user.{sub}.>".to_owned()],
            ..Templates::default()
        },
    }
}

/// The issuer's key pairs, each with the fields that identify it in a token.
fn issuer() -> [(Algorithm, EncodingKey, &'static str, &'static str); 3] {
    let rsa = EncodingKey::from_rsa_pem(include_bytes!("../../../testdata/rsa.key.pem"));
    let p256 = EncodingKey::from_ec_pem(include_bytes!("../../../testdata/p256.key.pem"));
    let ed25519 = EncodingKey::from_ed_pem(include_bytes!("../../../testdata/ed25519.key.pem"));
    [
        (
            Algorithm::RS256,
            rsa.unwrap(),
            "rsa",
            include_str!("../../../testdata/rsa.pem"),
        ),
        (
            Algorithm::ES256,
            p256.unwrap(),
            "p256",
            include_str!("../../../testdata/p256.pem"),
        ),
        (
            Algorithm::EdDSA,
            ed25519.unwrap(),
            "ed25519",
            include_str!("../../../testdata/ed25519.pem"),
        ),
    ]
}

fn claims() -> Value {
    json!({ "iss": "https://login.example", "sub": "7f3a", "exp": NOW / 1_000 + 300, "scope": "openid" })
}

fn token(algorithm: Algorithm, key: &EncodingKey, id: Option<&str>, claims: &Value) -> String {
    let head = Header {
        kid: id.map(str::to_owned),
        ..Header::new(algorithm)
    };
    encode(&head, claims, key).unwrap()
}

/// Signs the claims with the issuer's RSA key, and reads the token at the given time.
fn sign_and_read(claims: &Value, wall_ms: u64) -> Result<Rights, BadToken> {
    let [(algorithm, private, _, public), ..] = issuer();
    let token = token(algorithm, &private, None, claims);
    read(&token, &Keys::public(public).unwrap(), &rules(), wall_ms)
}

#[test]
fn an_issuers_token_opens_the_topics_of_its_subject() {
    let set = include_str!("../../../testdata/jwks.json");
    let (set, passed) = Keys::set(set).unwrap();
    assert_eq!(passed.len(), 2, "{passed:?}");
    for (algorithm, private, id, public) in issuer() {
        let alone = Keys::public(public).unwrap();
        for (keys, id) in [
            (&alone, None),
            (&alone, Some("renamed")),
            (&set, Some(id)),
            (&set, None),
        ] {
            let token = token(algorithm, &private, id, &claims());
            let rights = read(&token, keys, &rules(), NOW).unwrap();
            assert_eq!(rights.subject.as_deref(), Some("7f3a"));
            let may = |topic: &str| rights.grants.may(Act::Subscribe, &topic.parse().unwrap());
            assert!(may("user.7f3a.inbox"));
            assert!(!may("user.other.inbox"));
        }
        let other = token(algorithm, &private, Some("gone"), &claims());
        let why = read(&other, &set, &rules(), NOW).unwrap_err();
        assert!(
            matches!(&why, BadToken::UnknownKey { key, why } if key == "gone" && why.contains("\"gone\"")),
            "{why}"
        );
    }
}

#[test]
fn a_token_of_an_issuer_must_name_the_issuer() {
    let mut nameless = claims();
    nameless.as_object_mut().unwrap().remove("iss");
    let why = sign_and_read(&nameless, NOW).unwrap_err();
    assert_eq!(
        why,
        BadToken::Claims("`iss` must be \"https://login.example\", but is missing".to_owned())
    );
}

/// A token that uses the public key as an HMAC secret is a forgery.
#[test]
fn a_public_key_is_not_accepted_as_a_secret() {
    let [(.., public), ..] = issuer();
    let forger = EncodingKey::from_secret(public.as_bytes()).unwrap();
    let forged = token(Algorithm::HS256, &forger, None, &claims());
    let why = read(&forged, &Keys::public(public).unwrap(), &rules(), NOW).unwrap_err();
    assert!(
        matches!(&why, BadToken::Unsigned(why) if why.contains("the known ones are RS256")),
        "{why}"
    );
}

#[test]
fn an_invalid_public_key_is_described_in_the_error() {
    let why = |pem: &str| Keys::public(pem).map(drop).unwrap_err().to_string();
    assert!(why(include_str!("../../../testdata/rsa.key.pem")).contains("a private key"));
    assert!(why("ssh-ed25519 AAAA anna").contains("not a public key in PEM"));
    let two = format!(
        "{}{}",
        include_str!("../../../testdata/rsa.pem"),
        include_str!("../../../testdata/p256.pem")
    );
    assert!(why(&two).contains("several keys"));
    let one_line = include_str!("../../../testdata/jwks.json").replace('\n', "");
    let secret = Keys::secrets(&one_line).map(drop).unwrap_err().to_string();
    assert!(secret.contains("auth.jwks_file"), "{secret}");
    let set = |json: &str| Keys::set(json).map(drop).unwrap_err().to_string();
    assert!(set("{}").contains("the list `keys` is missing"));
    assert!(set(r#"{"jwks_uri":"https://login.example/keys"}"#).contains("login.example/keys"));
    assert!(set(r#"{"a1":"-----BEGIN CERTIFICATE-----"}"#).contains("/jwk/securetoken@"));
    assert!(set(r#"{"keys":[{"kty":"#).contains("cut off"));
    let (keys, skipped) = Keys::set(r#"{"keys":[{"kty":"oct","k":"eHh4"}]}"#).unwrap();
    assert!(keys.is_empty() && skipped[0].contains("\"oct\" is not supported"));
    let many = json!({ "keys": vec![json!({}); 65] });
    assert!(set(&many.to_string()).contains("65 keys"));
}

#[test]
fn an_issued_token_round_trips() {
    let secret = "s".repeat(32);
    let both = format!("{secret}\nan-older-secret-that-is-still-good-for-a-while\n");
    let claims = Claims {
        subject: "anna".to_owned(),
        grants: fanfare_core::grant::Grants {
            publish: vec!["chat.>".parse().unwrap()],
            admin: true,
            ..Default::default()
        },
        issued_ms: NOW,
        lifetime: Duration::from_secs(60),
    };
    let token = claims.sign(&both, "fanfare").unwrap();
    let keys = Keys::secrets(&secret).unwrap();
    let rights = read(&token, &keys, &rules(), NOW).unwrap();
    assert_eq!(*rights.grants, claims.grants);
    assert_eq!(rights.expires_ms, Some(NOW + 60_000));
    assert_eq!(
        read(&token, &keys, &rules(), NOW + 60_000),
        Err(BadToken::Expired)
    );
    let short = claims.sign("short", "fanfare").unwrap_err().to_string();
    assert!(short.contains("at least 32 bytes"), "{short}");
}

#[test]
fn a_token_with_the_longest_lifetime_is_valid_on_a_node_with_a_slow_clock() {
    let mut longest = claims();
    longest["exp"] = json!(NOW / 1_000 + rules().max_lifetime.as_secs());
    for (behind, good) in [(0, true), (9_000, true), (11_000, false)] {
        let read = sign_and_read(&longest, NOW - behind);
        assert_eq!(read.is_ok(), good, "{behind} ms: {read:?}");
    }
}

#[test]
fn a_token_cannot_outlive_the_retention_of_revocations() {
    let mut old = claims();
    let life = rules().max_lifetime.as_secs();
    for (age, good) in [(life, true), (life + 11, false)] {
        old["iat"] = json!(NOW / 1_000 - age);
        let read = sign_and_read(&old, NOW);
        assert_eq!(read.is_ok(), good, "{age} s: {read:?}");
    }
}

#[test]
fn errors_quote_little_of_an_untrusted_token() {
    let [(algorithm, private, _, public), ..] = issuer();
    let keys = Keys::public(public).unwrap();
    let long = "é".repeat(1_000);
    let mut bad = claims();
    let read = |token: &str| read(token, &keys, &rules(), NOW).unwrap_err().to_string();
    let mut told = Vec::new();
    for grants in [
        json!({ &long: [] }),
        json!({ "subscribe": [format!("a..{long}")] }),
    ] {
        bad["fanfare"] = grants;
        told.push(read(&token(algorithm, &private, None, &bad)));
    }
    let secret = EncodingKey::from_secret(&[7; 32]).unwrap();
    told.push(read(&token(
        Algorithm::HS256,
        &secret,
        Some(&long),
        &claims(),
    )));
    for why in told {
        assert!(why.contains("éé") && why.len() < 300, "{why}");
    }
}

#[test]
fn a_comment_among_the_secrets_is_not_a_secret() {
    let remark = "# the secret that all our nodes share, made in December";
    let password = "#9k-a-password-that-begins-with-a-hash-sign";
    let file = format!("{remark}\n#\n{password}\n");
    let claims = Claims {
        subject: "anna".to_owned(),
        grants: fanfare_core::grant::Grants::default(),
        issued_ms: NOW,
        lifetime: Duration::from_secs(60),
    };
    let token = claims.sign(&file, "fanfare").unwrap();
    assert!(read(&token, &Keys::secrets(password).unwrap(), &rules(), NOW).is_ok());
    assert!(Keys::secrets(remark).is_err(), "there is none");
}
