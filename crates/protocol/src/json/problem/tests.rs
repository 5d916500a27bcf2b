use super::*;
use crate::testing::{shown, topic};

#[test]
fn a_problem_has_its_members_in_order() {
    let refusal = Refusal {
        head: Some(Position::new(7, 42)),
        ..Refusal::for_publish(Code::ExpectationFailed, "the head is \"7-42\"")
            .field("expect")
            .topic(topic("news"))
    };
    let json = shown(|out| put_problem(out, &refusal, status(&refusal), "", Some("r-1")));
    assert_eq!(
        json,
        r#"{"type":"/v1/errors/expectation_failed","title":"The topic's head is not the expected one","status":412,"detail":"the head is \"7-42\"","code":"expectation_failed","outcome":"not_placed","advice":"give_up","request_id":"r-1","field":"expect","topic":"news","head":"7-42"}"#
    );
    let read = Problem::read(json.as_bytes()).unwrap();
    let sent = Problem {
        request_id: Some("r-1".to_owned()),
        ..Problem::from(refusal)
    };
    assert_eq!(read, sent);
}

#[test]
fn a_problem_without_an_outcome_leaves_a_publish_unknown() {
    for (members, outcome) in [
        ("", Outcome::Unknown),
        (r#","outcome":"vanished""#, Outcome::Unknown),
        (
            r#","outcome":"not_placed","advice":"x""#,
            Outcome::NotPlaced,
        ),
    ] {
        let problem = Problem::read(format!(r#"{{"code":"x"{members}}}"#).as_bytes());
        assert_eq!(problem.unwrap().publish_outcome(), outcome, "{members}");
    }
}

#[test]
fn an_end_and_a_value_are_members_that_a_problem_keeps() {
    let ended = Refusal::topic_ended(EndReason::Stopped).as_publish();
    let json = shown(|out| put_problem(out, &ended, status(&ended), "", None));
    for member in [
        r#""status":409"#,
        r#""code":"topic_ended""#,
        r#""end":"stopped""#,
    ] {
        assert!(json.contains(member), "{json}");
    }
    let read = Problem::read(json.as_bytes()).unwrap();
    assert!(read.is_topic_ended());
    assert_eq!(read.end(), Some(EndReason::Stopped));
    assert_eq!(read.sent_detail(), ended.detail);

    let changed = Refusal {
        value: Some(Box::new(Position::NONE)),
        ..Refusal::for_publish(Code::ExpectationFailed, "it is gone")
    };
    let json = shown(|out| put_problem(out, &changed, status(&changed), "", None));
    assert!(json.contains(r#""value":"0-0""#), "{json}");
    let read = Problem::read(json.as_bytes()).unwrap();
    assert_eq!((read.value(), read.end()), (Some(Position::NONE), None));
}
