//! Checks rules against the cluster's feature level and budgets before they are proposed.

use fanfare_core::budget;
use fanfare_core::code::Code;
use fanfare_core::level::ON_DISK;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{Class, Definition, PatternRules, RuleLayer, size};
use fanfare_core::view::View;

use crate::directory::no_shards;

/// Refuses rules that are out of range, or that retain more than a shard's share. `name` selects
/// the shard if the rules are for one topic, and `class` is that of their topics.
pub(super) fn check(
    view: &View,
    name: Option<&TopicName>,
    class: Class,
    rules: &PatternRules,
) -> Result<(), Refusal> {
    if !view.is_bootstrapped() {
        return Err(no_shards());
    }
    let mut rules = rules.clone();
    rules.rules.class = Some(class);
    // The metadata group refuses the rules of levels below `ON_DISK`.
    let needs = rules.level();
    if needs > view.level
        && needs >= ON_DISK
        && let Some((rule, _)) = Definition::set_in(&rules).find(|(rule, _)| rule.level == needs)
    {
        let why = needs_upgrade(view, needs, &format!("`{}`", rule.name));
        if needs == ON_DISK {
            return Err(invalid(rule.name, why));
        }
        return Err(Refusal::new(Code::NotReady, why).field(rule.name));
    }
    if rules.push_delay().is_some() && class == Class::Ephemeral {
        let why = "only durable topics are pushed: change `class`, or set `push_after` to `off`";
        return Err(invalid("push_after", why.to_owned()));
    }
    if let Err(bad) = rules.check_at(view.level, view.payload_limit) {
        let why = match rules.check_at(ON_DISK, view.payload_limit) {
            Ok(()) => format!("{bad}. {}", needs_upgrade(view, ON_DISK, "More")),
            Err(_) => bad.to_string(),
        };
        return Err(invalid(bad.rule, why));
    }
    // A node that has not reported its budget yet imposes no limit.
    const UNREPORTED: u64 = u64::MAX;
    let on_disk = view.level >= ON_DISK && class == Class::Durable;
    let share = match (on_disk, name.and_then(|name| view.shard_of(name))) {
        (true, Some(shard)) => budget::disk_share(view, shard),
        (true, None) => budget::smallest_disk_share(view),
        (false, Some(shard)) => budget::share(view, shard, UNREPORTED),
        (false, None) => budget::smallest_share(view, UNREPORTED),
    };
    budget::fits(&rules.rules, share).map_err(|bad| {
        let key = match on_disk {
            true => "history.disk",
            false => "history.budget",
        };
        let (rule, most) = (bad.rule, size(bad.high));
        let why = format!("`{rule}` must be at most {most}: a shard's share of the nodes' `{key}`");
        invalid(rule, why)
    })
}

/// Like [`check`], for a change of the defaults.
pub(super) fn check_defaults(view: &View, rules: &RuleLayer) -> Result<(), Refusal> {
    if rules.class == Some(Class::Ephemeral) {
        let why = "the defaults apply to durable topics only: set the class for a pattern";
        return Err(invalid("class", why.to_owned()));
    }
    if view.is_bootstrapped() && view.level < ON_DISK {
        let why = needs_upgrade(view, ON_DISK, "changing the defaults");
        return Err(Refusal::new(Code::InvalidArgument, why));
    }
    check(view, None, Class::Durable, &rules.clone().into())
}

fn invalid(rule: &'static str, why: String) -> Refusal {
    Refusal::new(Code::InvalidArgument, why).field(rule)
}

fn needs_upgrade(view: &View, level: u32, what: &str) -> String {
    format!(
        "{what} needs feature level {level}, and the cluster has {}: `fanfare cluster upgrade` \
         raises it once every node runs the new version",
        view.level
    )
}

#[cfg(test)]
mod tests {
    use fanfare_core::level::OUTBOUND;
    use fanfare_core::testing::{cluster_at, retain, retain_age, retain_bytes};

    use super::*;

    #[test]
    fn push_after_needs_its_level_and_durable_topics() {
        let mut rules = PatternRules::default();
        rules.push_after = "0s".parse().ok();
        let check = |level, class| {
            check(&cluster_at(level, 1, 1), None, class, &rules).map_err(|why| why.code)
        };
        assert_eq!(check(OUTBOUND, Class::Durable), Ok(()));
        assert_eq!(check(ON_DISK, Class::Durable), Err(Code::NotReady));
        assert_eq!(
            check(OUTBOUND, Class::Ephemeral),
            Err(Code::InvalidArgument)
        );
    }

    #[test]
    fn what_needs_history_on_disk_is_refused_with_the_command_that_enables_it() {
        let (mut last, mut large) = (PatternRules::default(), PatternRules::default());
        (last.retain_last, large.max_payload) = (Some(1), Some(1 << 20));
        let (old, new) = (cluster_at(ON_DISK - 1, 1, 1), cluster_at(ON_DISK, 1, 1));
        for rules in [last, large, retain_age(31 * 86_400).into()] {
            let why = check(&old, None, Class::Durable, &rules).unwrap_err();
            assert!(why.detail.contains("`fanfare cluster upgrade`"), "{why:?}");
            assert_eq!(check(&new, None, Class::Durable, &rules), Ok(()));
        }
        let why = check_defaults(&old, &retain(5)).unwrap_err();
        assert!(why.detail.contains("`fanfare cluster upgrade`"), "{why:?}");
        assert_eq!(check_defaults(&new, &retain(5)), Ok(()));
    }

    #[test]
    fn durable_topics_are_limited_by_the_disk_and_ephemeral_ones_by_memory() {
        let mut view = cluster_at(ON_DISK, 1, 2);
        for node in view.nodes.values_mut() {
            (node.history_budget, node.history_disk) = (2 << 20, 8 << 30);
        }
        let check = |class, bytes| check(&view, None, class, &retain_bytes(bytes).into());
        assert_eq!(check(Class::Durable, 4 << 30), Ok(()));
        let why = check(Class::Durable, 5 << 30).unwrap_err().detail;
        assert!(why.contains("4 GiB") && why.contains("history.disk"));
        let why = check(Class::Ephemeral, 2 << 20).unwrap_err().detail;
        assert!(why.contains("1 MiB") && why.contains("history.budget"));
    }
}
