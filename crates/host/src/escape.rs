//! Escapes untrusted text before it is written to a log or a terminal.

/// Replaces control characters, line separators and bidirectional formatting characters with JSON
/// `\uXXXX` escapes. JSON without whitespace keeps its meaning.
pub fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let changes_layout = matches!(
            c,
            '\u{061c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        );
        match c.is_control() || changes_layout {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_characters_that_a_terminal_would_obey_are_escaped() {
        let text = "é\n\u{1b}[2J\u{9b}2J\u{202e}\u{200f}ש";
        assert_eq!(
            escape_controls(text),
            r"é\u000a\u001b[2J\u009b2J\u202e\u200fש"
        );
    }
}
