use super::*;

#[test]
fn nodes_that_accept_the_same_tokens_have_the_same_fingerprint() {
    let (a, b) = ("a".repeat(32), "b".repeat(32));
    let of = |text: &str, settings| Keys::secrets(text).unwrap().fingerprint(settings, true);
    let both = of(&format!("{a}\n{b}"), "open");
    // Order and repetition do not matter.
    assert_eq!(both, of(&format!("# new\n{b}\n{a}\n{b}"), "open"));
    assert_ne!(both, of(&a, "open"));
    assert_ne!(both, of(&format!("{a}\n{b}"), ""));
    let none = Keys::default().fingerprint("", true);
    assert!(none != 0 && none != both && none != of(&a, ""));
}
