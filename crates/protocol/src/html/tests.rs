use fanfare_types::code::Code;
use fanfare_types::position::Position;
use proptest::prelude::*;

use super::*;
use crate::testing::{message, shown, topic, trimmed};

/// Returns what the `article` of a message contains.
fn inside(content_type: &str, payload: &[u8], html: Html) -> String {
    let sent = message(Position::new(7, 42), content_type, payload);
    let all = shown(|out| put_message(out, &topic("news"), &sent, html));
    let (_, rest) = all.split_once('>').unwrap();
    rest.strip_suffix("</article>").unwrap().to_owned()
}

#[test]
fn payloads_are_shown_by_their_type_and_only_verbatim_html_is_not_escaped() {
    use Html::{Escape, Verbatim};
    const JSON: &str = "application/json";
    for (html, kind, payload, expected) in [
        (
            Escape,
            JSON,
            &b"{'"[..],
            "<p>[application/json, 2 bytes]</p>",
        ),
        (Escape, JSON, br#"{"a":1}"#, "<pre>{&quot;a&quot;:1}</pre>"),
        (Escape, "image/png", &[0; 9], "<p>[image/png, 9 bytes]</p>"),
        (
            Escape,
            "text/plain",
            b"\xff",
            "<p>[text/plain, 1 bytes]</p>",
        ),
        (Escape, "text/html", b"<b>&'", "<p>&lt;b&gt;&amp;&#39;</p>"),
        (Verbatim, "text/html; charset=utf-8", b"<b>x", "<b>x"),
        (Verbatim, "text/plain", b"<b>", "<p>&lt;b&gt;</p>"),
        (
            Verbatim,
            "text/html",
            b"\xff",
            "<p>[text/html, 1 bytes]</p>",
        ),
    ] {
        assert_eq!(inside(kind, payload, html), expected, "{kind}");
    }
}

#[test]
fn a_gap_says_how_many_are_left_out() {
    let shown = |missed| {
        let gap = Gap {
            missed,
            ..trimmed()
        };
        shown(|out| put_gap(out, &topic("a\"b"), &gap))
    };
    assert_eq!(
        shown(Some(58)),
        r#"<aside class="fanfare-gap" data-topic="a&quot;b" data-reason="trimmed" data-from="7-42" data-to="7-100" data-missed="58">58 messages left out</aside>"#
    );
    assert!(shown(None).ends_with(r#"data-to="7-100">Messages left out</aside>"#));
    assert!(shown(Some(1)).ends_with(">1 message left out</aside>"));
}

#[test]
fn the_poller_matches_the_protocol_example() {
    let url = "/v1/poll?topic=news&format=html&follow=5&cursor=C42";
    let secs = Duration::from_secs;
    let poller = |wait| shown(|out| put_poller(out, url, secs(5), secs(wait), b""));
    assert_eq!(
        poller(0),
        r#"<div class="fanfare-poller" hx-get="/v1/poll?topic=news&amp;format=html&amp;follow=5&amp;cursor=C42" hx-trigger="every 5s" hx-swap="outerHTML"></div>"#
    );
    assert!(poller(25).contains(r#" hx-trigger="load, every 30s""#));
}

#[test]
fn polling_ends_on_permanent_errors() {
    let refusal = Refusal::new(Code::Forbidden, "no grant for \"vault\"");
    assert_eq!(
        shown(|out| put_error(out, &refusal)),
        r#"<aside class="fanfare-error" data-code="forbidden" data-advice="give_up">no grant for &quot;vault&quot;</aside>"#
    );
    assert!(!refusal.is_retryable());
    assert!(!Refusal::new(Code::TokenExpired, "").is_retryable());
    assert!(Refusal::new(Code::NotReady, "").is_retryable());
    assert!(Refusal::new(Code::Overloaded, "").is_retryable());
}

proptest! {
    #[test]
    fn a_payload_cannot_inject_an_element(payload in prop::collection::vec(any::<u8>(), 0..100), kind in "text/html|text/plain|application/json|image/png") {
        let inner = inside(&kind, &payload, Html::Escape);
        let text = inner.split_once('>').unwrap().1.rsplit_once("</").unwrap().0;
        prop_assert!(!text.contains(['<', '>', '"', '\'']));
    }
}
