//! Rules as named values, such as `retain_age` and `"30d"`.

use bytesize::ByteSize;
use fanfare_core::rule::{self, DEFINITIONS, Definition, Kind, PatternRules, parse_age};
use serde_json::Value;

/// Describes the rules that are set. [`set_rule`] accepts each member.
pub fn rules(rules: &PatternRules) -> Value {
    let members = Definition::set_in(rules).map(|(rule, value)| {
        let json = match value {
            rule::Value::Number(number) => Value::from(number),
            rule::Value::Switch(is_on) => Value::from(is_on),
            rule::Value::Word(_) | rule::Value::Age(_) | rule::Value::Delay(_) => {
                Value::from(value.to_string())
            }
        };
        (rule.name, json)
    });
    members.collect()
}

/// Sets one rule, unless the value is `null`. Its range is not checked. What `off` means depends on
/// `inherit`, so call [`PatternRules::normalized`] after the last rule.
pub fn set_rule(pattern: &mut PatternRules, name: &str, value: &Value) -> Result<(), String> {
    let rule = Definition::named(name).ok_or_else(|| unknown(name))?;
    if !value.is_null() {
        let value = read(rule, value).map_err(|why| format!("`{name}`: {why}"))?;
        rule.set(pattern, value);
    }
    Ok(())
}

fn unknown(name: &str) -> String {
    let name: String = name.chars().take(64).collect();
    let mut known: Vec<&str> = DEFINITIONS.iter().map(|rule| rule.name).collect();
    known.sort_unstable();
    let distance = |rule: &str| strsim::damerau_levenshtein(rule, &name.to_lowercase());
    match known.iter().map(|rule| (distance(rule), rule)).min() {
        Some((..=3, nearest)) => format!("`{name}` is not a rule: did you mean `{nearest}`?"),
        _ => format!("`{name}` is not a rule: the rules are {}", known.join(", ")),
    }
}

fn read(definition: &Definition, value: &Value) -> Result<rule::Value, String> {
    let text = value.as_str();
    Ok(match definition.kind {
        Kind::Word { words, .. } => {
            let why = || format!("expected \"{}\"", words.join("\" or \""));
            let word = text.filter(|word| words.contains(word));
            rule::Value::Word(word.ok_or_else(why)?.to_owned())
        }
        Kind::Count(_) => {
            let why = "expected a whole number without quotes, a sign or a point, such as 1000";
            rule::Value::Number(value.as_u64().ok_or(why)?)
        }
        Kind::Size(_) => {
            let why = r#"expected a number of bytes, or a size such as "4MiB""#;
            rule::Value::Number(size(value).ok_or(why)?)
        }
        Kind::Age(_) => {
            let why = r#"expected a time with its unit in quotes, such as "90s" or "30d""#;
            rule::Value::Age(parse_age(text.ok_or(why)?)?)
        }
        Kind::Delay(_) => {
            let why = r#"expected "off", or a time with its unit in quotes, such as "10s""#;
            rule::Value::Delay(definition.parse_delay(text.ok_or(why)?)?)
        }
        Kind::Switch(_) => {
            let why = "expected true or false, without quotes";
            rule::Value::Switch(value.as_bool().ok_or(why)?)
        }
    })
}

/// Reads a number of bytes, or text such as `4MiB`.
pub(super) fn size(value: &Value) -> Option<u64> {
    let with_unit = || Some(value.as_str()?.trim().parse::<ByteSize>().ok()?.as_u64());
    value.as_u64().or_else(with_unit)
}
