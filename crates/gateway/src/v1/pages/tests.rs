use fanfare_core::code::Code;

use super::*;

#[test]
fn every_code_has_an_explanation_page() {
    let text = explain(Code::NoQuorum.into());
    assert!(
        text.contains("HTTP 503") && text.contains("not_placed") && text.contains("retry_later")
    );
    assert!(explain(WireCode::TopicEnded).contains("HTTP 409"));
    for code in WireCode::all() {
        assert!(explain(code).contains(code.title()));
    }
}
