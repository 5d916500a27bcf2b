use super::*;

#[test]
fn an_epoch_round_trips_through_text() {
    for text in ["7", "7+", "18446744073709551615+"] {
        assert_eq!(text.parse::<EpochRef>().unwrap().to_string(), text);
    }
    for text in ["", "+", "+7", "7++", "0", "0+", "07", "7-0", "xKpq"] {
        assert!(text.parse::<EpochRef>().is_err(), "{text}");
    }
}
