//! Turns the errors of the TOML and value parsers into messages that say what to change.

use toml::Value;

use super::lines;

/// Describes a TOML syntax error.
pub(super) fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let message = error.message();
    let Some(place) = error.span() else {
        return message.to_owned();
    };
    let number = lines::line(text, &place);
    let line = text.lines().nth(number - 1).unwrap_or_default();
    let advice = if message.contains("duplicate key") {
        text.get(place).map(|what| {
            format!(
                "`{}` is already in the file, further up; put these lines below the first one, or remove \
                 one of the two",
                what.trim()
            )
        })
    } else {
        line.chars().find_map(lookalike)
    };
    match advice {
        Some(advice) => format!("line {number}: {message}: {advice}"),
        None => format!("line {number}: {message}"),
    }
}

/// Describes a character that is invisible or resembles TOML syntax. Such characters come with text
/// copied from documents.
fn lookalike(c: char) -> Option<String> {
    let (name, fix) = match c {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "replace it with a normal space"),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
            ("an invisible character", "delete it")
        }
        '\u{2018}'..='\u{201f}' | '«' | '»' => ("a typographic quote", "replace it with \""),
        _ if c.is_whitespace() && !c.is_ascii() => {
            ("an unusual space", "replace it with a normal space")
        }
        _ => return None,
    };
    Some(format!(
        "the line has {name} (U+{:04X}); {fix}",
        u32::from(c)
    ))
}

/// Describes why a value does not fit its key. `quoted` is the value if a file has it as a string.
pub(super) fn value_error(message: &str, quoted: Option<&str>) -> String {
    let integers = ["usize", "u64", "u32"].map(|name| format!("expected {name}"));
    let message = integers
        .iter()
        .fold(message.trim_end().to_owned(), |all, one| {
            all.replace(one, "expected a whole number, 0 or more")
        });
    let unquoted = quoted.and_then(|text| text.trim().parse::<Value>().ok());
    let wants = |what: &str| message.contains(what);
    let advice = match unquoted {
        Some(Value::Integer(_)) if wants("expected a whole number") => "remove the quotes",
        Some(Value::Boolean(_)) if wants("expected a boolean") => "remove the quotes",
        _ if wants("invalid socket address syntax") => {
            "write an IP address and a port, such as `127.0.0.1:8080`"
        }
        _ if wants("expected a duration") => {
            "write a number with its unit in quotes, such as `\"60s\"`"
        }
        _ if message.ends_with("expected a string") => "write it in quotes",
        _ if wants("expected a sequence") => "write a list in brackets, such as `[\"a\", \"b\"]`",
        _ => return message,
    };
    format!("{message}: {advice}")
}
