//! Parses the patterns on a command line, with errors that speak of patterns instead of topics.

use fanfare_core::name::{BadTopicName, TopicPattern};
use fanfare_core::quota::TenantPattern;

pub fn parse(raw: &str) -> Result<TopicPattern, String> {
    raw.parse::<TopicPattern>().map_err(|why| {
        if let BadTopicName::Character { at } = why {
            return format!(
                "the character at byte {at} is not allowed: a pattern is printable ASCII without \
                 spaces, `*` must be a whole segment, and `>` the whole last one, as in `t.*.>`"
            );
        }
        why.to_string()
    })
}

pub fn parse_tenants(raw: &str) -> Result<TenantPattern, String> {
    parse(raw)?;
    raw.parse::<TenantPattern>().map_err(|why| why.to_string())
}

#[test]
fn a_misplaced_wildcard_is_explained() {
    for raw in ["t.acme*.>", "t.>.chat"] {
        let error = parse_tenants(raw).unwrap_err();
        assert!(error.contains("must be a whole segment"), "{error}");
    }
    assert!(
        parse_tenants("t.acme")
            .unwrap_err()
            .contains("and then `>`")
    );
    assert_eq!(parse_tenants("t.*.>").unwrap().as_str(), "t.*.>");
}
