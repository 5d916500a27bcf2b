//! Chooses the cases that randomized tests try. The defaults suit every run, and environment
//! variables can raise them.

use fanfare_host::{Rng as _, SeededRng};

/// Reads a number from the environment variable `name`, or returns `default`.
#[expect(
    clippy::disallowed_methods,
    reason = "the number of test cases is not a product setting"
)]
pub(crate) fn setting(name: &str, default: u64) -> u64 {
    let set = std::env::var(name).ok();
    set.map_or(default, |text| text.parse().expect("a number"))
}

/// Decides, for each unsynced item in turn, whether it survives a power cut.
pub(crate) type PowerCutOutcome = Box<dyn FnMut() -> bool>;

/// Returns outcomes of a power cut with `open` unsynced items. If there are at most `max_outcomes`
/// combinations, returns them all. Otherwise returns none kept, all kept, and random subsets.
pub(crate) fn power_cut_outcomes(
    open: usize,
    max_outcomes: usize,
    rng: &SeededRng,
) -> Vec<PowerCutOutcome> {
    let ways = u32::try_from(open)
        .ok()
        .and_then(|open| 1_usize.checked_shl(open));
    if let Some(ways) = ways.filter(|ways| *ways <= max_outcomes) {
        let way = |mut kept: usize| -> PowerCutOutcome {
            Box::new(move || {
                let keep = kept & 1 == 1;
                kept >>= 1;
                keep
            })
        };
        return (0..ways).map(way).collect();
    }
    let random_outcomes = (2..max_outcomes).map(|_| {
        let own = SeededRng::new(rng.next_u64());
        Box::new(move || own.below(2) == 0) as PowerCutOutcome
    });
    let certain: [PowerCutOutcome; 2] = [Box::new(|| false), Box::new(|| true)];
    certain.into_iter().chain(random_outcomes).collect()
}
