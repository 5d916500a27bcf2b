use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const MIB: u64 = 1 << 20;

/// Adds tables, and merges as planned after each. Returns the resulting tables, and how many times
/// each byte was written on average.
fn grow(plan: fn(&[u64]) -> Option<Range<usize>>, flushes: &[u64]) -> (Vec<u64>, f64) {
    let (mut lengths, mut written) = (Vec::new(), 0);
    for flush in flushes {
        lengths.push(*flush);
        written += flush;
        while let Some(merged) = plan(&lengths) {
            assert!(merged.len() >= 2);
            let length = lengths[merged.clone()].iter().sum();
            lengths.splice(merged, [length]);
            written += length;
        }
    }
    (lengths, written as f64 / flushes.iter().sum::<u64>() as f64)
}

#[test]
fn messages_are_written_about_three_times() {
    for flush in [2 * MIB, 4 * MIB, 8 * MIB] {
        let (lengths, times) = grow(messages, &[flush; 2_000]);
        assert!(times <= 3.0, "{times}");
        assert!(lengths.ends_with(&[flush; KEPT]));
    }
}

#[test]
fn rows_stay_in_few_tables_and_are_rarely_rewritten() {
    for (flushes, limit) in [(500, 6.0), (5_000, 12.0)] {
        let (lengths, times) = grow(rows, &vec![MIB; flushes]);
        assert!(lengths.len() < MAX_ROW_TABLES);
        assert!(times < limit, "{times}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_varying_load_leaves_few_message_tables(sizes in vec(8..25_u32, 1..1_000)) {
        let flushes: Vec<u64> = sizes.iter().map(|bits| 1 << bits).collect();
        let (lengths, _) = grow(messages, &flushes);
        prop_assert!(lengths.iter().all(|length| *length <= MAX_MERGED));
        let full = flushes.iter().sum::<u64>() / FULL;
        prop_assert!(lengths.len() as u64 <= 2 * full + 60, "{}", lengths.len());
    }
}
