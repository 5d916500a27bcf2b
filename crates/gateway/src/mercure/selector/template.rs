//! Matches URI templates. RFC 6570 and `iri-string` define only their syntax and expansion, so a
//! template is translated to a regular expression for its expansions.

use fanfare_core::receipt::Refusal;
use iri_string::template::UriTemplateStr;
use regex_syntax::escape;

use super::automaton::{Automata, Budget};
use super::text::TextMatcher;

const UNRESERVED: &str = r"\w.\~\-";
const UNRESERVED_OR_RESERVED: &str = r"\w.\~\-:/?#\[\]@!$\&'()*+,;=";

/// Returns `None` if the text is not a valid template or has no variables.
pub(super) fn compile(
    text: &str,
    automata: &Automata,
    budget: &mut Budget,
) -> Result<Option<TextMatcher>, Refusal> {
    let braces = text.find('{').zip(text.rfind('}'));
    let Some((start, end)) = braces.filter(|_| is_valid(text)) else {
        return Ok(None);
    };
    let parts = text[start..end]
        .split('}')
        .filter_map(|part| part.split_once('{'));
    let regex =
        String::from_iter(parts.flat_map(|(literal, body)| [escape(literal), expression(body)]));
    Ok(Some(TextMatcher {
        prefix: text[..start].into(),
        middle: Some(automata.compile(&(regex + "$"), budget)?),
        suffix: text[end + 1..].into(),
    }))
}

/// RFC 6570 allows non-ASCII literals, but `iri-string` refuses them, and panics on some after a
/// `%`. It is given another character that is valid only in a literal.
fn is_valid(text: &str) -> bool {
    UriTemplateStr::new(&text.replace(|c: char| !c.is_ascii(), "~")).is_ok()
}

/// Translates what is between two braces. Any variable may be undefined, a string, a list or a map.
fn expression(body: &str) -> String {
    let list = body.trim_start_matches(['+', '#', '.', '/', ';', '?', '&']);
    let operator = &body[..body.len() - list.len()];
    let (first, separator) = match operator {
        "" | "+" => ("", ","),
        "#" => ("#", ","),
        "?" => ("?", "&"),
        other => (other, other),
    };
    let (first, separator) = (escape(first), escape(separator));
    let variables = Vec::from_iter(
        list.split(',')
            .map(|one| variable(one, operator, &separator)),
    );
    let optional = |one: &String| format!("(?:{separator}{one})?");
    if first == separator {
        return variables.iter().map(optional).collect();
    }
    // Any variable can be the first that is defined. Spelling out which ones may follow each would
    // take quadratic space, so this also accepts a first variable that is out of order.
    let rest = String::from_iter(variables.iter().skip(1).map(optional));
    format!("(?:{first}(?:{}){rest})?", variables.join("|"))
}

fn variable(spec: &str, operator: &str, separator: &str) -> String {
    let allowed = match operator {
        "+" | "#" => UNRESERVED_OR_RESERVED,
        _ => UNRESERVED,
    };
    let any_with = |extra: &str| format!("(?:[{allowed}{extra}]|%[[:xdigit:]]{{2}})*");
    if spec.ends_with('*') {
        return any_with(&format!("={separator}"));
    }
    let (name, value) = match spec.split_once(':') {
        None => (spec, any_with(",")),
        Some((name, length)) => {
            // The length counts characters, each of which may be several encoded bytes.
            let encoded = "%[0-7C-Fc-f][[:xdigit:]](?:%[89ABab][[:xdigit:]])*";
            (name, format!("(?:[{allowed}]|{encoded}){{0,{length}}}"))
        }
    };
    match operator {
        "?" | "&" => format!("{}={value}", escape(name)),
        ";" => format!("{}(?:={value})?", escape(name)),
        _ => value,
    }
}
