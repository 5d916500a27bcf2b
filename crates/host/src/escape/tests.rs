use super::*;

#[test]
fn only_characters_that_a_terminal_would_obey_are_escaped() {
    let text = "é\n\u{1b}[2J\u{9b}2J\u{202e}\u{200f}ש";
    assert_eq!(
        escape_controls(text),
        r"é\u000a\u001b[2J\u009b2J\u202e\u200fש"
    );
}
