//! Bugs that are injected on purpose, to verify that tests find them (docs/contributing/testing.md, "Planted
//! bugs"). Without the feature `injected-bugs`, the compiler removes them.

/// Returns true if the process was started with this bug enabled, as in `FANFARE_BUG=B7`.
#[cfg(feature = "injected-bugs")]
#[expect(
    clippy::disallowed_methods,
    reason = "not a setting: only `.ci/mutants` injects bugs"
)]
pub fn bug(name: &str) -> bool {
    use std::sync::LazyLock;
    static ENABLED_BUG: LazyLock<Option<String>> =
        LazyLock::new(|| std::env::var("FANFARE_BUG").ok());
    ENABLED_BUG.as_deref() == Some(name)
}

/// Returns false, because this build has no injected bugs.
#[cfg(not(feature = "injected-bugs"))]
#[inline(always)]
pub const fn bug(_name: &str) -> bool {
    false
}
