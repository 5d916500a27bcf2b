use super::*;

#[test]
fn a_start_position_round_trips_through_text() {
    let places = [
        "latest",
        "first",
        "earliest",
        "last:1",
        "last:1000",
        "7-42",
        "7-0",
    ];
    for text in places {
        assert_eq!(text.parse::<Since>().unwrap().to_string(), text);
    }
    for text in [
        "",
        "Latest",
        "last:",
        "last:0",
        "last:1001",
        "last:+5",
        "last:05",
        "0-0",
        "7",
    ] {
        assert_eq!(text.parse::<Since>(), Err(BadSince), "{text}");
    }
}
