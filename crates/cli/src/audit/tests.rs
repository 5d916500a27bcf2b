use fanfare_client::Ancestry;
use fanfare_server::audit::{UNKNOWN_OUTCOME, Withdrawal};
use futures_util::FutureExt as _;
use serde_json::json;

use super::line::{Line, parse};
use super::{Logs, Plan, Target};

const CALLER: &str = r#"from="::1" agent="curl" subject="-" request="r""#;
const TRIM: &str = r#","withdrawal":{"kind":"trim","topic":"a","through":"7-3"}"#;

fn time(minute: u64) -> String {
    format!("1970-01-01T00:{minute:02}:00.000000Z")
}

fn record(minute: u64, cluster: &str, withdrawal: &str) -> String {
    let (at_ms, lineage) = (minute * 60_000, &cluster[..1]);
    format!(r#"{{"cluster":"{cluster}","lineage":"{lineage}","at_ms":{at_ms}{withdrawal}}}"#)
}

fn older(minute: u64, text: &str) -> String {
    format!("{}  INFO fanfare::audit: {text} {CALLER}", time(minute))
}

fn trim(minute: u64, cluster: &str) -> String {
    older(minute, "topic trimmed what=a touched=messages up to 7-3")
        + " replay="
        + &record(minute, cluster, TRIM)
}

fn snapshot() -> String {
    older(5, "snapshot started what=the cluster touched=-") + " replay=" + &record(5, "a1", "")
}

fn read(lines: &[String]) -> Logs {
    let mut logs = Logs::default();
    logs.add("log", lines.join("\r\n").as_bytes())
        .now_or_never()
        .unwrap()
        .unwrap();
    logs
}

/// A cluster that was restored from a snapshot of minute 5.
fn restored() -> Target {
    let ancestry = Ancestry {
        cluster: "a2".to_owned(),
        lineage: "a".to_owned(),
        predecessor: "a1".to_owned(),
        is_held: true,
        snapshot_ms: Some(299_999),
    };
    Target {
        ancestry,
        now_ms: 1_800_000,
        ..Target::default()
    }
}

fn places<'a>(plan: &Plan<'a>) -> (Vec<&'a str>, Vec<&'a str>) {
    (
        plan.steps.iter().map(|step| step.place).collect(),
        plan.omissions.iter().map(|one| one.place).collect(),
    )
}

#[test]
fn a_line_is_the_same_event_in_every_form() {
    let text = trim(6, "a1");
    assert!(matches!(parse(&text), Line::Event(_)));
    let coloured = text
        .replace("INFO", "\x1b[32mINFO\x1b[0m")
        .replace("what=", "\x1b[3mwhat\x1b[0m\x1b[2m=\x1b[0m");
    let object = json!({
        "timestamp": time(6), "message": "topic trimmed", "what": "a", "touched": "messages up to 7-3",
        "replay": record(6, "a1", TRIM), "target": "fanfare::audit",
    });
    for line in [&text, &coloured, &object.to_string()] {
        for form in [
            format!("Jan 01 00:06:00 n1 fanfare[7]: {line}"),
            format!("[pod/fanfare-0/fanfare] 1970-01-01T00:06:01.123456789Z {line} "),
            format!("{} stderr F {line}", time(7)),
            json!({ "log": format!("{line}\n") }).to_string(),
            json!({ "MESSAGE": line.as_bytes() }).to_string(),
        ] {
            assert_eq!(parse(&form), parse(&text), "{form}");
        }
    }
}

#[test]
fn a_line_that_is_cut_anywhere_is_named_unless_another_log_has_it_whole() {
    let whole = trim(6, "a1");
    for end in whole.find("anfare").unwrap()..whole.len() {
        let mut lines = vec![snapshot(), whole[..end].to_owned()];
        assert_eq!(
            places(&Plan::new(&read(&lines), &restored())),
            (vec![], vec!["log:2"]),
            "{end}"
        );
        lines.push(whole.clone());
        assert_eq!(
            places(&Plan::new(&read(&lines), &restored())),
            (vec!["log:3"], vec![]),
            "{end}"
        );
        assert_eq!(
            parse(&(whole[..end].to_owned() + &trim(7, "a1"))),
            Line::Unreadable(None),
            "{end}"
        );
    }
}

#[test]
fn text_that_a_user_has_chosen_is_no_event() {
    let inner = trim(6, "a1");
    for line in [
        format!(
            "{}  INFO fanfare::session: session closed reason={inner}",
            time(6)
        ),
        fanfare_server::audit::escape_target(&json!({ "log": inner }).to_string()),
        format!("ssion closed agent=\"{inner}"),
        json!({ "timestamp": time(6), "message": inner, "target": "fanfare::session" }).to_string(),
    ] {
        assert!(!matches!(parse(&line), Line::Event(_)), "{line}");
    }
    let subject = format!("anna touched=all {CALLER}");
    let Line::Event(event) = parse(&older(
        6,
        &format!("tokens revoked what={subject} touched=all"),
    )) else {
        panic!()
    };
    assert_eq!(event.what, subject);
}

#[test]
fn only_the_lines_of_this_cluster_apply_each_once_and_in_order() {
    let logs = read(&[
        trim(9, "a2"),
        trim(6, "a1"),
        trim(6, "a1"),
        trim(7, "a3"),
        trim(8, "b1"),
        trim(59, "a1"),
        snapshot(),
    ]);
    let plan = Plan::new(&logs, &restored());
    assert_eq!(places(&plan), (vec!["log:2", "log:1"], vec!["log:6"]));
    assert!(plan.notes[0].contains("--cluster a3") && plan.doubt.is_some());
    let target = Target {
        relatives: vec!["a3".to_owned(), "b1".to_owned()],
        ..restored()
    };
    assert_eq!(
        places(&Plan::new(&logs, &target)).0,
        ["log:2", "log:4", "log:1"]
    );
}

#[test]
fn logs_that_may_lack_a_logout_are_recognized() {
    let is_complete = |lines: &[String]| {
        let logs = read(lines);
        let plan = Plan::new(&logs, &restored());
        plan.doubt.is_none() && plan.omissions.is_empty()
    };
    let loss = |minute| {
        format!(
            "{}  WARN fanfare::process: some log lines were lost: …",
            time(minute)
        )
    };
    assert!(is_complete(&[loss(1), snapshot()]));
    assert!(!is_complete(&[snapshot(), loss(6)]));
    assert!(!is_complete(&[]) && !is_complete(&[trim(6, "a1")]) && !is_complete(&[trim(1, "b1")]));
    assert!(!is_complete(&[
        snapshot(),
        older(6, "disconnected what=anna touched=1 sessions")
    ]));
}

#[test]
fn a_bulk_deletion_of_an_older_release_spares_the_messages_in_between() {
    let deleted = |minute, count| {
        older(
            minute,
            &format!("messages deleted what=a touched={count} messages from 7-2 to 7-5"),
        )
    };
    let logs = read(&[snapshot(), deleted(6, 4), deleted(7, 3)]);
    assert_eq!(
        places(&Plan::new(&logs, &restored())),
        (vec![], vec!["log:2", "log:3"])
    );
    let plan = Plan::new(
        &logs,
        &Target {
            assumes_own: true,
            ..restored()
        },
    );
    let messages = |offsets| Withdrawal::Messages {
        topic: "a".to_owned(),
        epoch: 7,
        offsets,
        announce: false,
    };
    assert_eq!(plan.steps[0].withdrawal, messages(vec![2, 3, 4, 5]));
    assert_eq!(plan.steps[1].withdrawal, messages(vec![2, 5]));
    assert_eq!(places(&plan).1, ["log:3"]);
}

#[test]
fn a_cluster_that_has_lost_only_shards_leaves_what_is_in_doubt_to_the_operator() {
    let unknown =
        |minute| trim(minute, "a1").replace(" what=", &format!("{UNKNOWN_OUTCOME} what="));
    let (logs, mut target) = (read(&[unknown(1), snapshot(), unknown(6)]), restored());
    assert_eq!(places(&Plan::new(&logs, &target)), (vec!["log:3"], vec![]));
    target.copied_ms = target.ancestry.snapshot_ms.take();
    (target.ancestry.cluster, target.ancestry.is_held) = ("a1".to_owned(), false);
    let plan = Plan::new(&logs, &target);
    assert_eq!(places(&plan), (vec![], vec!["log:1", "log:3"]));
    assert!(plan.doubt.unwrap().contains("push release"));
}
