use serde_json::json;

use super::*;

const BOTH: [&str; 2] = ["t.{tenant}.{sub}.>", "user.{sub}"];

/// Returns the patterns of a subject, separated by spaces, or why its token is refused.
fn granted(templates: &[&str], claim: Option<&str>, subject: &str, claims: &Value) -> String {
    let user = Templates {
        publish: templates.iter().map(|one| (*one).to_owned()).collect(),
        tenant_claim: claim.map(str::to_owned),
        ..Templates::default()
    };
    match user.of(subject, claims.as_object().unwrap()) {
        Ok(grants) => Vec::from_iter(grants.publish.iter().map(TopicPattern::as_str)).join(" "),
        Err(why) => why.to_string(),
    }
}

#[test]
fn a_text_or_an_integer_becomes_one_segment() {
    for (org, segment) in [
        (json!("acme"), "acme"),
        (json!(17), "17"),
        (json!(u64::MAX), "18446744073709551615"),
        (json!("a.b *>%ü"), "a%2Eb%20%2A%3E%25%C3%BC"),
    ] {
        let patterns = granted(&BOTH, Some("org"), "anna", &json!({ "org": org }));
        assert_eq!(patterns, format!("t.{segment}.anna.> user.anna"));
    }
}

#[test]
fn a_token_without_a_usable_tenant_gets_only_the_other_patterns() {
    assert_eq!(granted(&BOTH, Some("org"), "anna", &json!({})), "user.anna");
    let unusable = json!(["", null, true, 1.5, ["acme"], { "id": "acme" }]);
    for org in unusable.as_array().unwrap() {
        let patterns = granted(&BOTH, Some("org"), "anna", &json!({ "org": org }));
        assert_eq!(patterns, "user.anna", "{org}");
    }
}

#[test]
fn without_the_setting_the_placeholder_is_plain_text() {
    let patterns = granted(&BOTH, None, "anna", &json!({ "tenant": "acme" }));
    assert_eq!(patterns, "t.{tenant}.anna.> user.anna");
}

#[test]
fn a_value_that_looks_like_a_placeholder_is_not_replaced() {
    let patterns = granted(&BOTH, Some("org"), "{tenant}", &json!({ "org": "{sub}" }));
    assert_eq!(patterns, "t.{sub}.{tenant}.> user.{tenant}");
}

#[test]
fn a_tenant_that_gives_a_system_topic_or_too_long_a_name_is_refused() {
    let refusal = |org: &str| granted(&["{tenant}.>"], Some("org"), "anna", &json!({ "org": org }));
    assert!(refusal("$sys").contains("reserved for the system"));
    assert!(refusal(&"x".repeat(254)).starts_with("`sub` with `org` does not result"));
}

#[test]
fn only_a_name_that_begins_with_a_slash_is_a_pointer() {
    let claims = json!({
        "https://app.example/org": "named",
        "o": { "id": "nested", "all": ["first"] },
        "a/b~": { "id": "escaped" },
    });
    for (claim, id) in [
        ("https://app.example/org", Some("named")),
        ("/o/id", Some("nested")),
        ("/o/all/0", Some("first")),
        ("/a~1b~0/id", Some("escaped")),
        ("o.id", None),
        ("/o/id/more", None),
    ] {
        assert_eq!(tenant_id(claims.as_object().unwrap(), claim).as_deref(), id);
        let written = tenant_claims(claim, "acme");
        assert_eq!(tenant_id(&written, claim).as_deref(), Some("acme"));
    }
}
