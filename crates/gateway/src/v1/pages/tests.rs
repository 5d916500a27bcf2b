use super::*;

#[test]
fn every_code_has_an_explanation_page() {
    let text = explain(Code::NoQuorum);
    assert!(
        text.contains("HTTP 503") && text.contains("not_placed") && text.contains("retry_later")
    );
    for code in Code::ALL {
        assert!(explain(*code).contains(code.title()));
    }
}
