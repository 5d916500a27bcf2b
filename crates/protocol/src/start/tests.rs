use super::*;

const TIME: u64 = 1_772_360_130_000;

#[test]
fn times_are_accepted_as_people_write_them() {
    for (text, ms) in [
        ("2026-03-01T10:15:30Z", TIME),
        ("2026-03-01t10:15:30z", TIME),
        ("2026-03-01T10:15:30.1Z", TIME + 100),
        ("2026-03-01T10:15:30.123999999Z", TIME + 123),
        ("2026-03-01T11:15:30+01:00", TIME),
        ("2026-03-01T11:15:30 01:00", TIME),
        ("2026-03-01T11:15:30+0100", TIME),
        ("2026-03-01 11:15:30 +0100", TIME),
        ("2026-03-01 11:15:30  01:00", TIME),
        ("2026-03-01T04:45:30-05:30", TIME),
        ("2026-03-01T10:15Z", TIME - 30_000),
        ("0001-01-01T00:00:00Z", 0),
    ] {
        let start = parse(&format!("time:{text}"));
        assert_eq!(start, Ok(StartAt::Time(ms)), "{text}");
    }
}

#[test]
fn a_time_needs_a_valid_date_and_an_offset() {
    for text in [
        "",
        "yesterday",
        "1772360130000",
        "2026-03-01",
        "2026-03-01T10:15:30",
        "2026-02-30T10:15:30Z",
        "2026-03-01T25:15:30Z",
        "2026-03-01\u{e9}10:15:30Z",
    ] {
        let start = parse(&format!("time:{text}"));
        assert_eq!(start, Err(BadStart::Time), "{text}");
    }
    let why = parse("2026-03-01T10:15:30Z").unwrap_err().to_string();
    assert!(why.contains("time:2026"), "{why}");
}

#[test]
fn a_start_round_trips_through_text() {
    for text in ["first", "7-42", "time:2026-03-01T10:15:30.123Z"] {
        assert_eq!(format(parse(text).unwrap()), text);
    }
}
