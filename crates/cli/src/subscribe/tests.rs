//! Tests for the arguments, output and start positions of `fanfare sub`.

use fanfare_client::{Draft, Message, Reason, ReceivedGap};

use super::*;
use crate::failure::usage_error;
use crate::testing::args;

fn message(payload: &'static [u8]) -> Received {
    let draft = Draft::new(
        "news".parse().unwrap(),
        "text/plain".parse().unwrap(),
        payload,
    );
    Received::Message(ReceivedMessage {
        topic: draft.topic,
        message: Message {
            position: Position::new(7, 42),
            wall_ms: 0,
            content: draft.content,
        },
    })
}

#[test]
fn a_message_is_one_line() {
    for (payload, expected) in [
        (&b"hi"[..], "7-42 news hi"),
        (b"a\nb\x1b[2J", "7-42 news a\\nb\\u{1b}[2J"),
        (b"\xff", "7-42 news [text/plain, 1 bytes]"),
    ] {
        assert_eq!(line(&message(payload), false), expected);
    }
    assert_eq!(
        line(&message(b"hi"), true),
        r#"{"type":"message","topic":"news","position":"7-42","time":"1970-01-01T00:00:00.000Z","content_type":"text/plain","data":"hi"}"#
    );
}

#[test]
fn no_payload_controls_the_terminal_or_the_direction_of_text() {
    let hostile = message("a\u{9b}2J\u{202e}b".as_bytes());
    assert_eq!(line(&hostile, false), r"7-42 news a\u{9b}2J\u202eb");
    let json = line(&hostile, true);
    assert!(json.ends_with(r#""data":"a\u009b2J\u202eb"}"#), "{json}");
}

#[test]
fn first_is_a_start_for_any_number_of_topics() {
    let (all, _) = options(&args(&["news", "chat", "--from", "first"])).unwrap();
    assert_eq!(all.from, Since::FIRST);
    let mut progress = Progress::default();
    set_start_if_unset(&mut progress, &all.topics[0], Since::FIRST.into());
    assert_eq!(progress.to_string(), "first news\n");
}

#[test]
fn one_time_is_the_start_of_every_topic() {
    let line = ["news", "chat", "--from", "time:2026-03-01T11:15:30+01:00"];
    let (_, starts) = options(&args(&line)).unwrap();
    assert_eq!(starts, [StartAt::Time(1_772_360_130_000); 2]);
}

#[test]
fn a_gap_is_visible() {
    let gap = Received::Gap(ReceivedGap {
        topic: "news".parse().unwrap(),
        reason: Reason::Trimmed(Some(fanfare_core::gap::TrimmedBy::Age)),
        from: Position::new(7, 42),
        to: Position::new(7, 100),
        missed: Some(58),
    });
    let text = "-- gap news after 7-42 up to 7-100: trimmed by age, 58 messages left out";
    assert_eq!(line(&gap, false), text);
    let json = r#"{"type":"gap","topic":"news","reason":"trimmed","by":"age","from":"7-42","to":"7-100","missed":58}"#;
    assert_eq!(line(&gap, true), json);
}

#[test]
fn wrong_usage_names_the_flag() {
    for (line, flag) in [
        (&["a b"][..], "TOPIC"),
        (&["news", "news"], "TOPIC"),
        (&[".chat"], "TOPIC `.chat`: a topic does not begin"),
        (&["news", "--from", "last:0"], "--from"),
        (&["news", "--from", "time:2026-03-01"], "--from"),
        (&["news", "chat", "--from", "7-42"], "--from"),
        (&["news", "--from", "7-42", "--from", "7-43"], "--from"),
        (&["news", "--transport", "ws,pigeon"], "--transport"),
    ] {
        let text = usage_error(options(&args(line)));
        assert!(text.starts_with(flag), "{text}");
    }
    let line = ["news", "--transport", "ws,sse", "--from", "7-42"];
    let (good, starts) = options(&args(&line)).unwrap();
    assert!(starts.is_empty(), "one value applies to all topics");
    assert_eq!(good.transports, [Transport::Ws, Transport::Sse]);
    assert_eq!(good.from, Since::After(Position::new(7, 42)));
}

#[test]
fn a_wrong_join_names_the_flag() {
    for (line, flag) in [
        (&["--join", "$members.chat"][..], "--join"),
        (&["--join", "chat", "--join", "chat"], "--join"),
        (&["--join", "chat", "--member", ""], "--member"),
        (&["--join", "chat", "--data", "Anna"], "--data"),
    ] {
        let text = usage_error(joins::JoinRequest::read(&args::<Subscribe>(line).joins));
        assert!(text.starts_with(flag), "{text}");
    }
}

#[test]
fn each_topic_can_have_its_own_start_position() {
    let of = |transport| {
        let topics = ["news", "chat", "log", "--transport", transport];
        let from = ["--from", "7-42", "--from", "earliest", "--from", "latest"];
        options(&args(&[topics.as_slice(), &from].concat()))
    };
    let (options, starts) = of("ws,sse").unwrap();
    let [news, chat, log] = [0, 1, 2].map(|at| &options.topics[at]);
    // A position in the cursor file takes precedence.
    let mut progress: Progress = "9-5 log\n".parse().unwrap();
    for (topic, since) in options.topics.iter().zip(starts) {
        set_start_if_unset(&mut progress, topic, since);
    }
    assert_eq!(progress.highest(news), Some(Position::new(7, 42)));
    assert_eq!(progress.wanted(chat), Some(Since::Earliest));
    assert_eq!(progress.highest(log), Some(Position::new(9, 5)));
    set_start_if_unset(&mut progress, log, Since::After(Position::new(1, 1)).into());
    assert_eq!(progress.highest(log), Some(Position::new(9, 5)));
}

#[test]
fn a_pattern_is_refused_with_flags_and_topics_that_do_not_suit_it() {
    for (line, start) in [
        (&["orders*"][..], "TOPIC `orders*`: in a pattern"),
        (&["a.1", "a.>"], "TOPIC: `a.>` and `a.1` overlap"),
        (&["a.*", "*.b"], "TOPIC: `a.*` and `*.b` overlap"),
        (&["a.>", "--from", "last:5"], "--from"),
        (&["a.>", "--until-head"], "--until-head"),
    ] {
        let text = usage_error(sources::patterns(&args(line)));
        assert!(text.starts_with(start), "{text}");
    }
    let mixed = args(&["a.>", "news", "--from", "7-42"]);
    assert_eq!(
        sources::patterns(&mixed).unwrap()[0].1,
        Since::Latest.into()
    );
    let each = args(&[
        "a.>",
        "news",
        "--from",
        "earliest",
        "--from",
        "last:5",
        "--until-head",
    ]);
    assert_eq!(
        sources::patterns(&each).unwrap()[0].1,
        Since::Earliest.into()
    );
    assert_eq!(options(&each).unwrap().0.from, Since::Last(5));
    assert_eq!(options(&mixed).unwrap().0.topics, ["news".parse().unwrap()]);
}
