//! Tests of presence encodings: member data, joins in URLs and frames, and member queries.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use fanfare_protocol::json::client_frame::ClientFrame;
use fanfare_protocol::limit::Limits;
use fanfare_protocol::poll::next_url;
use fanfare_protocol::presence::{ReceivedMembers, member_data, member_info, put_html};
use fanfare_protocol::query::{MembersQuery, ReadQuery, ReadRoute};
use fanfare_types::presence::{Counts, Member, MemberList};

fn poll(query: &str) -> ReadQuery {
    ReadQuery::read(ReadRoute::Poll, query, None, &Limits::default()).unwrap()
}

fn text(put: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    put(&mut out);
    String::from_utf8(out).unwrap()
}

#[test]
fn the_escapes_of_a_dialects_member_are_removed_only_if_it_is_large() {
    let info = |json: &str| member_info(json).unwrap().to_string();
    assert_eq!(info(r#""\u0416\/""#), r#""\u0416\/""#);
    let escaped = format!(
        r#"{{"z":1.0,"a":["{}","\"\\u0416\n\ud83d\ude00"]}}"#,
        r"\u0416".repeat(400)
    );
    let plain = format!(r#"{{"z":1.0,"a":["{}","\"\\u0416\n😀"]}}"#, "Ж".repeat(400));
    assert_eq!(info(&escaped), plain);
}

#[test]
fn a_client_reads_the_largest_member_of_a_dialect() {
    let long = |bytes: usize| format!("\"{}\"", "x".repeat(bytes - 2));
    assert!(member_info(&long(8_193)).is_err());
    let list = format!(r#"{{"members":[{{"id":"anna","data":{}}}]}}"#, long(8_192));
    let members = ReceivedMembers::read(list.as_bytes()).unwrap().list.members;
    assert_eq!(members[0].data, Some(member_info(&long(8_192)).unwrap()));
}

#[test]
fn member_data_is_accepted_only_if_every_client_can_parse_its_list() {
    let taken = |json: &str| member_data(json).map(|data| data.to_string()).ok();
    assert_eq!(
        taken(" { \"a b\" :\n[1.0, null] } ").unwrap(),
        r#"{"a b":[1.0,null]}"#
    );
    assert_eq!(taken(r#""half \ud83d""#).unwrap(), r#""half \ufffd""#);
    let nested = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
    let long = |bytes: usize| format!("  \"{}\"  ", "x".repeat(bytes - 2));
    assert!(taken(&nested(32)).is_some() && taken(&long(1_024)).is_some());
    for bad in [
        "",
        "Anna",
        "1},{\"id\":\"ben\"",
        "1e999",
        &nested(33),
        &format!(r#"{{"a":{},"a":1}}"#, nested(32)),
        &long(1_025),
    ] {
        assert_eq!(taken(bad), None, "{bad}");
    }
}

#[test]
fn the_next_poll_joins_as_this_one_did() {
    let sent = "join=a&join=b&member=J%C3%BCrgen&data=%7B%22n%22%3A1%7D&stay=20";
    let query = poll(sent);
    assert_eq!(next_url("", &query, Some("")), format!("/v1/poll?{sent}"));
}

#[test]
fn the_next_poll_says_how_old_its_data_is_unless_the_data_is_replaced() {
    let dated = |query: &str, wall_ms| {
        let mut query = poll(query);
        query.joins.date_data(wall_ms);
        let next = next_url("", &query, Some("")).replace("/v1/poll?", "");
        (query.joins.joins[0].data_age(wall_ms), next)
    };
    let (age_ms, next) = dated("join=a&data=1&data_age_ms=500", 10_000);
    assert_eq!(age_ms, 500);
    // Older nodes would refuse that parameter.
    assert!(!next.contains("data_age_ms"), "{next}");
    assert_eq!(dated(&next, 70_000), (60_502, next.clone()));
    assert_eq!(dated(&next.replace("data=1", "data=2"), 70_000).0, 0);
}

#[test]
fn neither_a_delay_nor_a_clock_that_is_ahead_makes_repeated_data_newer() {
    let query = poll("join=a&data=1&data_age_ms=500&_data_set=10000");
    let join = &query.joins.joins[0];
    assert_eq!(join.data_age(14_000), 4_000);
    assert_eq!(join.data_age(9_000), 500);
    assert_eq!(join.data_time(14_000), Some(10_000));
}

#[test]
fn frames_round_trip() {
    for json in [
        r#"{"type":"join","id":1,"topic":"chat.7","member":"anna","data":{"name":"Anna"}}"#,
        r#"{"type":"join","id":1,"topic":"chat.7","guest":true}"#,
        r#"{"type":"join","id":1,"topic":"chat.7","data":1,"data_age_ms":5,"data_set_ms":9}"#,
        r#"{"type":"leave","id":2,"topic":"chat.7"}"#,
    ] {
        let frame = ClientFrame::read(json.as_bytes(), &Limits::default()).unwrap();
        assert_eq!(text(|out| frame.put(out)), json);
    }
}

#[test]
fn a_members_query_round_trips_and_selects_one_thing() {
    let sent = "topic=chat.7&limit=0&member=a%20b&member=c&format=html&follow=5";
    assert_eq!(
        MembersQuery::read(sent, None).unwrap().url("/push"),
        format!("/push/v1/members?{sent}")
    );
    for (query, field) in [
        ("limit=5", "topic"),
        ("topic=a&limit=1001", "limit"),
        ("topic=a&after=b&member=c", "after"),
        ("topic=a&follow=5", "follow"),
        ("topic=a&join=a", "join"),
    ] {
        assert_eq!(
            MembersQuery::read(query, None).unwrap_err().field.unwrap(),
            field
        );
    }
}

#[test]
fn a_response_round_trips_and_a_member_cannot_inject_an_element() {
    let member = |id: &str, json| Member {
        id: id.parse().unwrap(),
        data: Some(member_data(json).unwrap()),
    };
    let list = MemberList {
        counts: Some(Counts {
            count: 3,
            guests: 1,
        }),
        members: vec![
            member("anna", r#"{"name":"<b>A\u0026"}"#),
            member("\"><i>", r#"{"name":7}"#),
        ],
        ..MemberList::default()
    };
    let topic = "chat.7".parse().unwrap();
    assert_eq!(
        ReceivedMembers::read(list.json(&topic).as_bytes())
            .unwrap()
            .list,
        list
    );
    assert_eq!(
        text(|out| put_html(out, &topic, &list)),
        "<ul class=\"fanfare-members\" data-topic=\"chat.7\" data-count=\"3\"><li data-member=\"anna\">&lt;b&gt;A&amp;</li>\
         <li data-member=\"&quot;&gt;&lt;i&gt;\">&quot;&gt;&lt;i&gt;</li></ul>"
    );
}
