use super::*;

#[test]
fn positions_round_trip_through_text() {
    let max = format!("{0}-{0}", u64::MAX);
    for text in ["7-42", "0-0", max.as_str()] {
        assert_eq!(text.parse::<Position>().unwrap().to_string(), text);
    }
    for bad in [
        "",
        "7",
        "7-",
        "-1",
        "07-1",
        "7-01",
        "+7-1",
        "7-1-1",
        "7- 1",
        "18446744073709551616-0",
    ] {
        assert_eq!(bad.parse::<Position>(), Err(BadPosition), "{bad}");
    }
}

#[test]
fn positions_compare_as_numbers() {
    assert!(Position::new(7, 100) > Position::new(7, 42));
    assert!(Position::new(10, 0) > Position::new(9, 100));
}
