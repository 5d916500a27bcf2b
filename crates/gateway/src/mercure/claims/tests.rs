use serde_json::json;

use super::*;

fn read(typ: &str, claims: &Value) -> Result<Scope, Refusal> {
    let config = Config {
        issuer: "app".into(),
        audience: "hub".into(),
        ..Config::default()
    };
    let header = Object::from_iter([("typ".into(), typ.into())]);
    let registry = Registry::new(config.base_url());
    Scope::read(
        &header,
        claims.as_object().unwrap(),
        Action::Subscribe,
        &config,
        &registry,
    )
}

/// Returns 1.0 claims in which the payload of each detail is its pattern.
fn claims(details: &[(&str, &str)]) -> Value {
    let details = Value::from_iter(details.iter().map(|(action, pattern)| {
        let topic = json!({"match": pattern, "match_type": "urlpattern"});
        json!({"type": DETAIL_TYPE, "actions": [action], "topics": [topic], "payload": pattern})
    }));
    json!({"iss": "app", "aud": "hub", "exp": 1, "authorization_details": details})
}

#[test]
fn a_subscription_has_the_payload_of_the_first_detail_that_matches() {
    let details = [
        ("publish", "/*"),
        ("subscribe", "/a/:id"),
        ("subscribe", "*"),
    ];
    let scope = read("AT+JWT", &claims(&details)).unwrap();
    let payload = |text| {
        scope
            .payload(&Selector::new(Kind::Exact, text).unwrap())
            .unwrap()
    };
    assert_eq!(["/a/1", "/b"].map(payload), ["/a/:id", "*"]);
}

#[test]
fn a_bad_detail_for_another_action_invalidates_the_token() {
    let refused = read("at+jwt", &claims(&[("subscribe", "*"), ("publish", "/(")]));
    assert_eq!(refused.err().unwrap().code, Code::Unauthenticated);
}

#[test]
fn a_token_with_the_claims_of_both_versions_has_the_rights_of_one() {
    let mut both = claims(&[("subscribe", "/new")]);
    both["mercure"] = json!({"subscribe": ["/old"], "publish": null});
    for (typ, expected) in [("JWT", [true, false]), ("at+jwt", [false, true])] {
        let scope = read(typ, &both).unwrap();
        assert_eq!(
            ["/old", "/new"].map(|text| scope.allows(&Topic::new(text))),
            expected
        );
    }
}
