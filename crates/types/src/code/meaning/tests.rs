use super::*;
use crate::code::WireCode;

#[test]
fn each_code_has_its_own_cause_and_advice() {
    let mut seen = std::collections::BTreeSet::new();
    for code in WireCode::all() {
        let Meaning { when, remedy } = code.meaning();
        for text in [when, remedy] {
            assert!(text.ends_with('.') && text.len() > 20, "{code}: {text}");
            assert!(
                seen.insert(text),
                "{code} has the same text as another code: {text}"
            );
        }
    }
}

#[test]
fn the_codes_match_the_table_in_the_protocol() {
    let page = include_str!("../../../../../docs/protocol.md");
    let (_, table) = page.split_once("| code | HTTP |").unwrap();
    let (table, _) = table.split_once("\n\n").unwrap();
    let rows = table.lines().filter(|line| line.starts_with("| `"));
    let mut seen_texts: Vec<&str> = Vec::new();
    for row in rows {
        let cell = row.split('|').nth(1).unwrap();
        seen_texts.extend(cell.split('`').skip(1).step_by(2));
    }
    seen_texts.sort_unstable();
    let mut known: Vec<&str> = WireCode::all().map(WireCode::as_str).collect();
    known.sort_unstable();
    assert_eq!(known, seen_texts);
}

#[test]
fn a_retry_is_advised_only_if_it_can_succeed() {
    assert!(Code::Forbidden.retry().starts_with("Nobody"));
    assert!(Code::NotReady.retry().contains("another node"));
    assert!(
        Code::OutcomeUnknown
            .retry()
            .contains("same idempotency key")
    );
    assert!(Code::TokenExpired.retry().contains("new token"));
    assert!(Code::NoQuorum.retry().contains("back-off"));
}
