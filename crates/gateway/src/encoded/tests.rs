use super::*;

#[test]
fn a_session_can_leave_out_any_messages_of_a_run() {
    let messages = ["a", "bb", "", "c", "dd", "e"];
    let encoded = Encoded::new(messages, |out, text| out.extend(text.bytes()));
    assert_eq!(encoded.part(0..6), "abbcdde");
    let mut parts = Vec::new();
    let omitted = encoded.parts(1..6, |index| index != 4, |part| parts.push(part));
    assert_eq!(parts, ["bbc", "e"]);
    assert_eq!(omitted, 1);
    assert_eq!(encoded.parts(0..6, |_| false, |part| panic!("{part:?}")), 6);
}
