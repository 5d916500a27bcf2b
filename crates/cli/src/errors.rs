//! `fanfare errors`: explains error codes, which can be looked up by name or number.

use fanfare_core::code::{Code, Meaning, Outcome, WireCode};
use serde_json::{Value, json};

use crate::args::Errors;
use crate::failure::Failure;
use crate::output;
use crate::paint::{Painter, Style, wrap};
use crate::table::or_dash;

/// The column at which text is wrapped.
const WIDTH: usize = 88;

pub fn run(args: &Errors) -> Result<(), Failure> {
    let Some(query) = &args.code else {
        return all(args.json);
    };
    let found = find(query)?;
    let paint = Painter::stdout();
    for (at, code) in found.into_iter().enumerate() {
        if args.json {
            output::line(&as_json(code).to_string())?;
            continue;
        }
        if at > 0 {
            output::line("")?;
        }
        output::line(&text(code, paint))?;
    }
    Ok(())
}

fn all(json: bool) -> Result<(), Failure> {
    if json {
        return output::lines(WireCode::all().map(as_json));
    }
    let paint = Painter::stdout();
    let head = format!(
        "{:<21} {:>4}  {:>4}  {:<15} MEANING",
        "CODE", "HTTP", "WS", "ADVICE"
    );
    output::line(&paint.style(Style::Faint, &head))?;
    for code in WireCode::all() {
        let base = code.base();
        let advice = base.advice(base.publish_outcome()).as_str();
        let name = paint.style(Style::Strong, &format!("{:<21}", code.as_str()));
        output::line(&format!(
            "{name} {:>4}  {:>4}  {advice:<15} {}",
            or_dash(code.http()),
            or_dash(base.ws()),
            code.title()
        ))?;
    }
    output::line("\nMore about one of them: fanfare errors CODE")
}

/// Returns the error codes that match a name or a number.
fn find(query: &str) -> Result<Vec<WireCode>, Failure> {
    let name = query.trim().to_lowercase().replace('-', "_");
    // Clients report an error without a code as `http_N` or `close_N`.
    let digits = ["http_", "close_"]
        .iter()
        .find_map(|prefix| name.strip_prefix(prefix))
        .unwrap_or(&name);
    if let Ok(wanted) = digits.parse::<u16>() {
        let has = |code: &WireCode| code.http() == Some(wanted) || code.base().ws() == Some(wanted);
        let found: Vec<WireCode> = WireCode::all().filter(has).collect();
        return match found.is_empty() {
            false => Ok(found),
            true => Err(Failure::Usage(format!(
                "fanfare has no code with the number {wanted}\n{}",
                explain_foreign_status(wanted)
            ))),
        };
    }
    match WireCode::by_name(&name) {
        Some(code) => Ok(vec![code]),
        None => Err(Failure::Usage(unknown(query, &name))),
    }
}

/// Explains an HTTP status or close code that nodes never send.
fn explain_foreign_status(number: u16) -> &'static str {
    match number {
        502 | 504 => {
            "Proxies return this when they cannot reach the node: try `fanfare doctor URL`"
        }
        1006 => {
            "The connection was cut without a close frame, by a crash, the network or a proxy: reconnect"
        }
        1000 | 1001 => "The client closed the connection, or the user left the page",
        _ => "It comes from something between the client and the node. All codes: fanfare errors",
    }
}

fn unknown(query: &str, name: &str) -> String {
    let mut near: Vec<(f64, &str)> = WireCode::all()
        .map(|code| (strsim::jaro_winkler(name, code.as_str()), code.as_str()))
        .filter(|(similarity, _)| *similarity > 0.7)
        .collect();
    near.sort_by(|a, b| b.0.total_cmp(&a.0));
    let near: Vec<String> = near
        .iter()
        .take(3)
        .map(|(_, name)| format!("`{name}`"))
        .collect();
    match near.is_empty() {
        true => format!("`{query}` is not a known code\nAll codes: fanfare errors"),
        false => format!(
            "`{query}` is not a known code; did you mean {}?",
            near.join(" or ")
        ),
    }
}

/// Returns the name of the gRPC status, in upper snake case.
fn grpc(code: Code) -> String {
    let mut out = String::new();
    for (at, c) in format!("{:?}", code.grpc()).char_indices() {
        if at > 0 && c.is_uppercase() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
}

fn text(code: WireCode, paint: Painter) -> String {
    let Meaning { when, remedy } = code.meaning();
    let base = code.base();
    let publish = base.publish_outcome();
    let row = |label: &str, text: &str| {
        let label = paint.style(Style::Faint, &format!("{label:<12}"));
        format!("{label}{}", wrap(text, 12, WIDTH))
    };
    let numbers = [("HTTP", code.http()), ("WebSocket close", base.ws())]
        .into_iter()
        .filter_map(|(name, number)| Some(format!("{name} {}", number?)));
    let numbers: Vec<String> = numbers.chain([format!("gRPC {}", grpc(base))]).collect();
    let advice = match (base.advice(Outcome::None), base.advice(publish)) {
        (reader, publisher) if reader == publisher => reader.as_str().to_owned(),
        (reader, publisher) => format!(
            "{} for publishers, otherwise {}",
            publisher.as_str(),
            reader.as_str()
        ),
    };
    let title = paint.style(Style::Strong, code.as_str());
    [
        format!("{title}: {}", code.title()),
        String::new(),
        row("When", when),
        row("Do", remedy),
        row("Try again", base.retry()),
        row("Publishing", placed(publish)),
        row("Advice", &advice),
        row("Numbers", &numbers.join(", ")),
    ]
    .join("\n")
}

fn placed(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::None => "Never returned with this code.",
        Outcome::NotPlaced => "The message was not saved, and never will be (not_placed).",
        Outcome::Unknown => "The message may have been saved, or may still be (unknown).",
    }
}

fn as_json(code: WireCode) -> Value {
    let Meaning { when, remedy } = code.meaning();
    let base = code.base();
    let publish = base.publish_outcome();
    json!({
        "code": code.as_str(),
        "title": code.title(),
        "when": when,
        "do": remedy,
        "try_again": base.retry(),
        "outcome": publish.as_str(),
        "advice": base.advice(Outcome::None).as_str(),
        "advice_to_publishers": base.advice(publish).as_str(),
        "http": code.http(),
        "ws": base.ws(),
        "grpc": grpc(base),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::usage_error;

    #[test]
    fn a_code_is_found_however_it_is_written() {
        for query in ["no_quorum", "NO_QUORUM", "no-quorum", " no_quorum "] {
            assert_eq!(find(query).unwrap(), [WireCode::Plain(Code::NoQuorum)]);
        }
        assert_eq!(find("4501").unwrap(), [WireCode::Plain(Code::TokenExpired)]);
        assert_eq!(
            find("close_1013").unwrap(),
            [Code::Overloaded, Code::SlowConsumer].map(WireCode::Plain)
        );
        assert!(find("http_503").unwrap().contains(&Code::NotReady.into()));
        assert_eq!(find("topic_ended").unwrap(), [WireCode::TopicEnded]);
        assert!(find("409").unwrap().contains(&WireCode::TopicEnded));
    }

    #[test]
    fn an_unknown_code_gets_a_suggestion() {
        let text = usage_error(find("no_quorrum"));
        assert!(text.contains("did you mean `no_quorum`"), "{text}");
        assert!(usage_error(find("zzz")).contains("fanfare errors"));
        assert!(usage_error(find("502")).contains("doctor"));
        assert!(usage_error(find("1006")).contains("cut"));
    }

    #[test]
    fn each_code_has_a_page_and_an_object() {
        let paint = Painter::plain();
        for code in WireCode::all() {
            let page = text(code, paint);
            assert!(
                page.contains(code.base().retry().split(' ').next().unwrap()),
                "{page}"
            );
            assert!(
                page.lines().all(|line| line.chars().count() <= WIDTH + 20),
                "{page}"
            );
            let object = as_json(code);
            assert_eq!(object["code"], code.as_str());
            assert!(object["do"].is_string() && object["grpc"].is_string());
        }
        assert_eq!(grpc(Code::InvalidArgument), "INVALID_ARGUMENT");
    }
}
