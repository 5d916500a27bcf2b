//! Tests of the default rules, and of the rules that need history on disk.

use crate::level::ON_DISK;
use crate::rule::{PatternRules, RuleLayer, RuleTable};
use crate::testing::{cluster_at, done, retain, retain_age};
use crate::view::{Command, Outcome, Refusal};

#[test]
fn only_a_new_cluster_starts_with_defaults_and_they_change_rule_by_rule() {
    let mut upgraded = cluster_at(ON_DISK - 1, 1, 1);
    done(&mut upgraded, &Command::SetLevel { level: ON_DISK });
    assert_eq!(upgraded.rules.defaults, RuleLayer::default());

    let mut view = cluster_at(ON_DISK, 1, 1);
    assert_eq!(view.rules.defaults, RuleTable::initial_defaults());
    assert!(view.rules.version > 0, "shards must wait for the table");
    let set = Command::SetDefaults { rules: retain(5) };
    let version = done(&mut view, &set);
    assert_eq!(view.rules.version, version);
    assert_eq!(view.rules.defaults, retain(5).with(&retain_age(7 * 86_400)));
    assert_eq!(done(&mut view, &set), version, "it is already in effect");
}

#[test]
fn what_older_binaries_would_ignore_or_refuse_waits_for_the_level() {
    let pattern = || "chat.>".parse().unwrap();
    let mut rules = PatternRules::default();
    rules.retain_last = Some(1);
    let commands = [
        Command::SetDefaults { rules: retain(5) },
        Command::PutPattern {
            pattern: pattern(),
            rules,
        },
        Command::PutRule {
            pattern: pattern(),
            rules: retain(1_000_001),
        },
    ];
    for command in commands {
        let outcome = cluster_at(ON_DISK - 1, 1, 1).apply(&command);
        assert!(matches!(
            outcome,
            Outcome::Refused(Refusal::LevelBelow { .. } | Refusal::BadRule(_))
        ));
        done(&mut cluster_at(ON_DISK, 1, 1), &command);
    }
}
