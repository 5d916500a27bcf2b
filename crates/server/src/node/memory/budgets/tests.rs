use super::*;

const MIB: u64 = 1 << 20;

#[test]
fn defaults_follow_the_limit() {
    let lowered = |mib: u64| Budgets { limit: mib * MIB }.lowered();
    assert_eq!(lowered(8_192), []);
    let medium = [("history.budget", 512 * MIB), ("push.bytes", 256 * MIB)];
    assert_eq!(lowered(2_048), medium);
    let small: Vec<u64> = lowered(320).iter().map(|(_, bytes)| bytes / MIB).collect();
    assert_eq!(small, [80, 20, 20, 10, 10, 40, 5]);
}

#[test]
fn only_budgets_beyond_the_limit_cause_a_warning() {
    let (limit, mut config) = (320 * MIB, Config::default());
    Budgets { limit }.lower(&mut config);
    assert_eq!(exceeding(&config, limit), None);
    config.history.budget = 1 << 30;
    let warning = exceeding(&config, limit).unwrap();
    assert!(warning.contains("`history.budget` 1024 MiB"), "{warning}");
    assert!(warning.contains("limit of 320 MiB"), "{warning}");
}
