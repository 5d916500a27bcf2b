//! Tests of tokens that an issuer signs with a key pair. Tokens signed with a secret are tested
//! over HTTP.

mod providers;

use fanfare_core::grant::{Act, Grants};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};

use super::*;

const NOW: u64 = 1_800_000_000_000;
const RSA_PRIVATE: &str = include_str!("../../../testdata/rsa.key.pem");
const RSA: &str = include_str!("../../../testdata/rsa.pem");
const P256: &str = include_str!("../../../testdata/p256.pem");
const ED25519: &str = include_str!("../../../testdata/ed25519.pem");
const JWKS: &str = include_str!("../../../testdata/jwks.json");

fn rules() -> TokenRules {
    TokenRules {
        claim: "fanfare".to_owned(),
        subject_claim: "sub".to_owned(),
        issuers: vec!["https://login.example".to_owned()],
        audiences: Vec::new(),
        clock_skew: Duration::from_secs(10),
        max_lifetime: Duration::from_secs(86_400),
        topic_claims: Vec::new(),
        user: Templates {
            subscribe: vec!["user.{sub}.>".to_owned()],
            ..Templates::default()
        },
    }
}

/// The issuer's key pairs, each with the fields that identify it in a token.
fn issuer() -> [(Algorithm, EncodingKey, &'static str, &'static str); 3] {
    let rsa = EncodingKey::from_rsa_pem(RSA_PRIVATE.as_bytes());
    let p256 = EncodingKey::from_ec_pem(include_bytes!("../../../testdata/p256.key.pem"));
    let ed25519 = EncodingKey::from_ed_pem(include_bytes!("../../../testdata/ed25519.key.pem"));
    [
        (Algorithm::RS256, rsa.unwrap(), "rsa", RSA),
        (Algorithm::ES256, p256.unwrap(), "p256", P256),
        (Algorithm::EdDSA, ed25519.unwrap(), "ed25519", ED25519),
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

/// Returns `object` with some members replaced, or removed if they are `null`.
fn changed(object: &Value, changes: &Value) -> Value {
    let mut members = object.as_object().unwrap().clone();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    members.into()
}

fn rsa_token(algorithm: Algorithm, changes: &Value) -> String {
    let [(_, key, id, _), ..] = issuer();
    token(algorithm, &key, Some(id), &changed(&claims(), changes))
}

/// The subject of an RS256 token with these claims, or why it is rejected.
fn subject_of(changes: &Value, rules: &TokenRules) -> Result<String, String> {
    let keys = Keys::public(RSA).unwrap();
    let rights = read(&rsa_token(Algorithm::RS256, changes), &keys, rules, NOW);
    let rights = rights.map_err(|why| why.to_string())?;
    Ok(rights.subject.unwrap().to_string())
}

fn annas_claims(grants: Grants) -> Claims {
    Claims {
        subject: "anna".to_owned(),
        grants,
        issued_ms: NOW,
        lifetime: Duration::from_secs(60),
    }
}

#[test]
fn an_issuers_token_opens_the_topics_of_its_subject() {
    let (set, skipped) = Keys::set(JWKS).unwrap();
    assert_eq!(skipped.len(), 2, "{skipped:?}");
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
    let why = subject_of(&json!({ "iss": null }), &rules()).unwrap_err();
    assert_eq!(
        why,
        "`iss` must be \"https://login.example\", but is missing"
    );
}

/// A token that uses the public key as an HMAC secret is a forgery.
#[test]
fn a_public_key_is_not_accepted_as_a_secret() {
    let forger = EncodingKey::from_secret(RSA.as_bytes()).unwrap();
    let forged = token(Algorithm::HS256, &forger, None, &claims());
    let why = read(&forged, &Keys::public(RSA).unwrap(), &rules(), NOW).unwrap_err();
    assert!(
        matches!(&why, BadToken::Unsigned(why) if why.contains("the known ones are RS256")),
        "{why}"
    );
}

#[test]
fn an_invalid_public_key_is_described_in_the_error() {
    let why = |pem: &str| Keys::public(pem).map(drop).unwrap_err().to_string();
    assert!(why(RSA_PRIVATE).contains("a private key"));
    assert!(why("ssh-ed25519 AAAA anna").contains("not a public key in PEM"));
    assert!(why(&[RSA, P256].concat()).contains("several keys"));
    let one_line = JWKS.replace('\n', "");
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
    let claims = annas_claims(Grants {
        publish: vec!["chat.>".parse().unwrap()],
        admin: true,
        ..Default::default()
    });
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
fn the_longest_lifetime_applies_in_both_directions_and_allows_for_clock_skew() {
    let (now, life) = (NOW / 1_000, rules().max_lifetime.as_secs());
    for (claims, is_valid) in [
        (json!({ "exp": now + life }), true),
        // This node's clock is behind that of the issuer.
        (json!({ "exp": now + life + 9 }), true),
        (json!({ "exp": now + life + 11 }), false),
        // A token cannot outlive the retention of revocations.
        (json!({ "iat": now - life }), true),
        (json!({ "iat": now - life - 11 }), false),
    ] {
        let read = subject_of(&claims, &rules());
        assert_eq!(read.is_ok(), is_valid, "{claims}: {read:?}");
    }
}

#[test]
fn errors_quote_little_of_an_untrusted_token() {
    let keys = Keys::public(RSA).unwrap();
    let long = "é".repeat(1_000);
    let granting = |grants| rsa_token(Algorithm::RS256, &json!({ "fanfare": grants }));
    let secret = EncodingKey::from_secret(&[7; 32]).unwrap();
    for token in [
        granting(json!({ &long: [] })),
        granting(json!({ "subscribe": [format!("a..{long}")] })),
        token(Algorithm::HS256, &secret, Some(&long), &claims()),
    ] {
        let why = read(&token, &keys, &rules(), NOW).unwrap_err().to_string();
        assert!(why.contains("éé") && why.len() < 300, "{why}");
    }
}

#[test]
fn a_comment_among_the_secrets_is_not_a_secret() {
    let remark = "# the secret that all our nodes share, made in December";
    let password = "#9k-a-password-that-begins-with-a-hash-sign";
    let file = format!("{remark}\n#\n{password}\n");
    let claims = annas_claims(Grants::default());
    let token = claims.sign(&file, "fanfare").unwrap();
    assert!(read(&token, &Keys::secrets(password).unwrap(), &rules(), NOW).is_ok());
    assert!(Keys::secrets(remark).is_err(), "there is none");
}

#[test]
fn an_adapters_public_keys_are_several_pems_or_a_set_and_never_a_secret() {
    let pems = format!("\u{feff}{RSA}\n{P256}{ED25519}").replace('\n', "\r\n");
    for text in [&pems, JWKS] {
        let keys = Keys::public_keys(text).unwrap();
        for (algorithm, key, id, _) in issuer() {
            let signed = verify(&token(algorithm, &key, Some(id), &claims()), &keys).unwrap();
            assert_eq!(signed.header["kid"], id);
            assert_eq!(Value::from(signed.claims), claims());
        }
    }
    for text in ["", "secret", RSA_PRIVATE, r#"{"keys":[{"kty":"oct"}]}"#] {
        assert!(Keys::public_keys(text).is_err(), "{text}");
    }
    assert!(Keys::hmac(RSA.as_bytes()).is_err() && Keys::hmac(b"").is_err());
}
