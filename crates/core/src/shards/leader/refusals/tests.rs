use super::*;

#[test]
fn a_full_key_table_is_named_in_the_error() {
    let refusal = from_refused(Code::Overloaded.into());
    assert!(refusal.detail.contains("keys"), "{}", refusal.detail);
}
