use super::*;

#[test]
fn terms_are_added_and_need_their_units() {
    for text in ["90s", "1m30s", " 1 min 30 sec ", "1.5m", "89s 1000000µs"] {
        assert_eq!(parse(text), Ok(Duration::from_secs(90)), "{text}");
    }
    assert_eq!(parse("0"), Ok(Duration::ZERO));
    for text in ["", " ", "90", "1m30", "1m0", "1m s", "-1s", "1é"] {
        assert!(parse(text).is_err(), "{text}");
    }
}

#[test]
fn a_huge_duration_is_shortened_and_a_sum_that_overflows_is_refused() {
    assert_eq!(parse("18446744073709551615s"), Ok(MAX));
    for text in [
        "18446744073709551615s 1000ms",
        "0.5s18446744073709551615.5s",
    ] {
        assert_eq!(parse(text), Err(DurationError::NumberOverflow), "{text}");
    }
}
