//! Tokens and key sets shaped as identity providers document them, with the settings of `docs/identity-providers.md`.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _,
};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};

use super::*;

const DOCS: &str = include_str!("../../../../../../docs/identity-providers.md");

/// Returns the named test key as a JWK, with some members replaced, or removed if they are `null`.
fn jwk(name: &str, changes: &Value) -> Value {
    let set: Value = serde_json::from_str(JWKS).unwrap();
    let mut keys = set["keys"].as_array().unwrap().iter();
    changed(keys.find(|key| key["kid"] == name).unwrap(), changes)
}

fn set_of(key: &Value) -> Keys {
    Keys::set(&json!({ "keys": [key] }).to_string()).unwrap().0
}

/// The rules that a provider's row in the documentation's table describes.
fn documented(provider: &str) -> TokenRules {
    let start = format!("| {provider} |");
    let row = DOCS.lines().find(|line| line.starts_with(&start)).unwrap();
    let cells: Vec<_> = row.split('|').collect();
    let values = |cell: &str| -> Vec<String> {
        let quoted = cell.split('`').skip(1).step_by(2);
        quoted.map(str::to_owned).collect()
    };
    TokenRules {
        issuers: values(cells[3]),
        audiences: values(cells[4]),
        subject_claim: values(cells[5]).remove(0),
        ..rules()
    }
}

#[test]
fn the_documented_settings_accept_each_providers_token_for_this_application_only() {
    let pool = "https://cognito-idp.REGION.amazonaws.com/POOL_ID";
    let providers = json!({
        "Auth0": { "iss": "https://DOMAIN/", "aud": ["API_IDENTIFIER", "https://DOMAIN/userinfo"], "azp": "x" },
        "Clerk": { "iss": "https://FRONTEND_API", "azp": "https://APP_HOST", "sid": "sess_1" },
        "Cognito": { "iss": pool, "client_id": "CLIENT_ID", "token_use": "access" },
        "Entra ID, one tenant": {
            "iss": "https://login.microsoftonline.com/TENANT_ID/v2.0", "aud": "CLIENT_ID", "sub": "x", "oid": "7f3a",
        },
        "Entra ID, any tenant": {
            "iss": "https://login.microsoftonline.com/t-2/v2.0", "tid": "t-2", "aud": "CLIENT_ID", "sub": "x",
            "oid": "7f3a", "groups": vec!["0e129f4b-6b0a-4944-982d-f776000632af"; 200],
        },
        "Firebase": { "iss": "https://securetoken.google.com/PROJECT_ID", "aud": "PROJECT_ID", "user_id": "7f3a" },
        "Google": { "iss": "accounts.google.com", "aud": "IOS_CLIENT_ID", "azp": "x" },
        "Keycloak": { "iss": "https://HOST/realms/REALM", "aud": ["AUDIENCE", "account"], "azp": "x" },
        "Logto": { "iss": "https://HOST/oidc", "aud": "API_IDENTIFIER", "client_id": "x" },
        "Okta": { "iss": "https://DOMAIN/oauth2/default", "aud": "api://default", "sub": "anna@corp.example", "uid": "7f3a" },
        "Supabase": { "iss": "https://PROJECT_REF.supabase.co/auth/v1", "aud": "authenticated", "role": "authenticated" },
    });
    for (provider, claims) in providers.as_object().unwrap() {
        let rules = documented(provider);
        assert_eq!(
            subject_of(claims, &rules).as_deref(),
            Ok("7f3a"),
            "{provider}"
        );
        for name in ["iss", "aud"] {
            let foreign = changed(claims, &json!({ name: "other" }));
            let why = subject_of(&foreign, &rules).unwrap_err();
            assert!(why.starts_with(&format!("`{name}` must be")), "{why}");
            assert!(why.ends_with("but is \"other\""), "{why}");
        }
    }
}

#[test]
fn only_the_first_of_aud_client_id_and_azp_counts() {
    let rules = TokenRules {
        audiences: vec!["push".to_owned()],
        ..rules()
    };
    for claims in [
        json!({ "aud": [], "client_id": "push" }),
        json!({ "client_id": "shop", "azp": "push" }),
        json!({}),
    ] {
        assert!(subject_of(&claims, &rules).is_err(), "{claims}");
    }
}

#[test]
fn the_tenant_in_the_issuer_must_be_that_of_the_token() {
    let rules = TokenRules {
        issuers: vec!["https://login.example/{tenantid}".to_owned()],
        ..rules()
    };
    for claims in [
        json!({ "iss": "https://login.example/a", "tid": "b" }),
        json!({ "iss": "https://login.example/{tenantid}" }),
    ] {
        assert!(subject_of(&claims, &rules).is_err(), "{claims}");
    }
}

#[test]
fn only_a_token_of_the_secret_may_lack_the_subject_claim() {
    let rules = TokenRules {
        subject_claim: "uid".to_owned(),
        ..rules()
    };
    assert_eq!(
        subject_of(&json!({}), &rules).unwrap_err(),
        "`uid` is missing"
    );
    let secret = "s".repeat(32);
    let key = EncodingKey::from_secret(secret.as_bytes()).unwrap();
    let own = token(Algorithm::HS256, &key, None, &claims());
    let rights = read(&own, &Keys::secrets(&secret).unwrap(), &rules, NOW).unwrap();
    assert_eq!(rights.subject.as_deref(), Some("7f3a"));
}

#[test]
fn the_clock_skew_is_a_setting() {
    let ahead = json!({ "iat": NOW / 1_000 + 40, "nbf": NOW / 1_000 + 40 });
    let why = subject_of(&ahead, &rules()).unwrap_err();
    assert!(why.contains("by 40 s") && why.contains("`auth.clock_skew`"));
    let tolerant = TokenRules {
        clock_skew: Duration::from_secs(60),
        ..rules()
    };
    assert!(subject_of(&ahead, &tolerant).is_ok());
}

#[test]
fn a_token_has_up_to_100_patterns_in_a_list_and_16_kib() {
    let patterns = |count| json!({ "fanfare": { "subscribe": vec!["chat.7"; count] } });
    assert!(subject_of(&patterns(100), &rules()).is_ok());
    let why = subject_of(&patterns(101), &rules()).unwrap_err();
    assert!(why.ends_with("has 101 patterns; the limit is 100"), "{why}");
    let large = rsa_token(Algorithm::RS256, &json!({ "groups": "g".repeat(12_288) }));
    let refusal = Refusal::from(read(&large, &Keys::default(), &rules(), NOW).unwrap_err());
    let sizes = format!("{} bytes, and the limit is 16384", large.len());
    assert!(refusal.detail.contains(&sizes), "{}", refusal.detail);
}

#[test]
fn an_rsa_key_verifies_the_algorithm_that_it_names_or_any_if_it_names_none() {
    let unnamed = set_of(&jwk("rsa", &json!({ "alg": null })));
    let names = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];
    for used in names {
        let token = rsa_token(used.parse().unwrap(), &json!({}));
        let accepts = |keys: &Keys| read(&token, keys, &rules(), NOW).is_ok();
        assert!(accepts(&unnamed) && accepts(&Keys::public(RSA).unwrap()));
        for named in names {
            let keys = set_of(&jwk("rsa", &json!({ "alg": named })));
            assert_eq!(accepts(&keys), named == used, "{used} with {named}");
        }
    }
}

#[test]
fn keys_of_the_larger_curves_verify_their_tokens() {
    for (algorithm, curve, signing) in [
        ("ES384", "P-384", &ECDSA_P384_SHA384_FIXED_SIGNING),
        ("ES512", "P-521", &ECDSA_P521_SHA512_FIXED_SIGNING),
    ] {
        let pair = EcdsaKeyPair::generate(signing).unwrap();
        let point = &pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let (x, y) = (URL_SAFE.encode(x), URL_SAFE.encode(y));
        let keys = set_of(&json!({ "kty": "EC", "crv": curve, "alg": algorithm, "x": x, "y": y }));
        let parts = [json!({ "alg": algorithm }), claims()];
        let text = parts
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        for signed in [&*text, "something else"] {
            let signature = pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
            let token = format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature));
            assert_eq!(read(&token, &keys, &rules(), NOW).is_ok(), signed == text);
        }
    }
    assert!(Keys::public(include_str!("../../../../testdata/p384.pem")).is_ok());
}

#[test]
fn a_modulus_may_have_a_leading_zero_or_padding() {
    let plain = jwk("rsa", &json!({}));
    let modulus = URL_SAFE_NO_PAD
        .decode(plain["n"].as_str().unwrap())
        .unwrap();
    let signed = [&[0][..], &modulus].concat();
    let token = rsa_token(Algorithm::RS256, &json!({}));
    for n in [
        URL_SAFE_NO_PAD.encode(&signed),
        URL_SAFE.encode(&modulus),
        STANDARD.encode(&signed),
    ] {
        let keys = set_of(&jwk("rsa", &json!({ "n": n, "e": "AAEAAQ==" })));
        assert!(read(&token, &keys, &rules(), NOW).is_ok(), "{n}");
    }
}

#[test]
fn a_key_whose_operations_are_not_signatures_is_skipped() {
    let keys = |operation| set_of(&jwk("rsa", &json!({ "use": null, "key_ops": [operation] })));
    assert!(keys("encrypt").is_empty() && !keys("verify").is_empty());
}

#[test]
fn a_token_without_a_kid_may_be_of_a_new_key_but_a_wrong_signature_of_a_known_key_is_not() {
    let [_, (algorithm, private, ..), _] = issuer();
    let keys = set_of(&jwk("rsa", &json!({})));
    let signed = |id| token(algorithm, &private, id, &claims());
    let why = |id| read(&signed(id), &keys, &rules(), NOW);
    assert!(matches!(why(None), Err(BadToken::UnknownKey { .. })));
    assert!(matches!(why(Some("rsa")), Err(BadToken::Unsigned(_))));
}
