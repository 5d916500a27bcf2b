use super::*;

#[test]
fn an_error_that_quotes_the_row_stays_text() {
    assert_eq!(literal(&printable("a\\';\0é")), r"E'a\\'';\\u{0}\\u{e9}'");
}
