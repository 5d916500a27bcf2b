use super::*;

#[test]
fn each_duration_is_counted_in_the_first_bucket_that_fits() {
    let times = Histogram::default();
    for micros in [0, 100, 101, 3_000, 60_000_000, 61_000_000] {
        times.add(Duration::from_micros(micros));
    }
    let HistogramSnapshot { counts, sum } = times.get();
    let last = Histogram::BUCKET_BOUNDS.len();
    let mut expected = [0; Histogram::BUCKET_BOUNDS.len() + 1];
    (expected[0], expected[1], expected[5]) = (2, 1, 1);
    (expected[last - 1], expected[last]) = (1, 1);
    assert_eq!(counts, expected);
    assert_eq!(sum, Duration::from_micros(121_003_201));
    assert!(Histogram::BUCKET_BOUNDS.is_sorted());
}
