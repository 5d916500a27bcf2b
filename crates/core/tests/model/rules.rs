//! The rules of the model's topics. Histories and windows are short, so that they end within a run.

use std::time::Duration;

use fanfare_core::level::ON_DISK;
use fanfare_core::rule::{Class, CreatePolicy, PatternRules, RuleLayer, RuleTable, Slow};

use crate::rng::Rng;
use crate::world::World;

/// Returns the initial rules of a world.
pub(crate) fn first(rng: &mut Rng) -> RuleTable {
    let mut table = RuleTable::default();
    table.version = 1;
    put(&mut table, "d.>", layer(rng, Class::Durable), None);
    put(&mut table, "d.c", layer(rng, Class::Durable), None);
    put(&mut table, "e.>", layer(rng, Class::Ephemeral), None);
    if rng.one_in(10) {
        table.create = CreatePolicy::Explicit;
    }
    table
}

fn put(table: &mut RuleTable, pattern: &str, layer: RuleLayer, retain_last: Option<u64>) {
    let pattern = pattern.parse().expect("a pattern");
    // Forget a topic as soon as it retains nothing.
    let mut rules = PatternRules::new(layer, Some(Duration::from_secs(1)));
    rules.retain_last = retain_last;
    assert!(table.put(pattern, rules), "a small table");
}

/// Returns random rules for a topic or pattern. Unset rules keep their defaults.
pub(crate) fn layer(rng: &mut Rng, class: Class) -> RuleLayer {
    let some = |rng: &mut Rng, low, high| (!rng.one_in(4)).then(|| rng.within(low, high));
    let conflates = rng.one_in(4);
    RuleLayer {
        class: Some(class),
        retain_count: some(rng, 1, 30),
        retain_bytes: rng.one_in(3).then(|| rng.within(200, 4_000)),
        retain_age: rng
            .one_in(3)
            .then(|| Duration::from_secs(rng.within(5, 600))),
        slow: conflates.then_some(Slow::Conflate),
        slow_lag: conflates.then(|| rng.within(1, 6)),
        dedup_age: rng
            .one_in(2)
            .then(|| Duration::from_secs(rng.within(30, 120))),
        html: None,
    }
}

impl World {
    /// Gives a pattern random rules.
    pub(crate) fn put_rules(&mut self, pattern: &str, class: Class) {
        let mut layer = layer(&mut self.rng, class);
        let keeps_last = self.level >= ON_DISK && self.rng.one_in(2);
        // `retain_last` shows only once messages expire.
        if self.level >= ON_DISK && pattern != "q.>" && self.rng.one_in(2) {
            layer.retain_age = Some(Duration::from_secs(self.rng.within(1, 10)));
        }
        let retain_last = keeps_last.then(|| self.rng.within(1, 8));
        self.trace(|| format!("rules of {pattern}: {layer:?}, retain_last {retain_last:?}"));
        put(&mut self.rules, pattern, layer, retain_last);
    }

    /// Changes the cluster's rules. Shards adopt them when their leaders propose them.
    pub(crate) fn change_rules(&mut self) {
        let patterns = ["d.>", "d.a", "d.c", "e.>", "e.b", "q.>", "q.>"];
        let count = if self.quiet.is_empty() { 5 } else { 7 };
        let pattern = patterns[self.rng.below(count)];
        let usual = match pattern.starts_with('e') {
            true => Class::Ephemeral,
            false => Class::Durable,
        };
        let class = match self.rng.below(6) {
            _ if pattern == "q.>" => usual,
            0 => Class::Durable,
            1 => Class::Ephemeral,
            _ => usual,
        };
        let classes = |world: &Self| -> Vec<Class> {
            let class = |topic| world.rules.resolve(topic, &RuleLayer::default()).class;
            world.topics.iter().map(class).collect()
        };
        let before = classes(self);
        self.put_rules(pattern, class);
        let changed = before.into_iter().zip(classes(self));
        for (topic, (from, to)) in self.topics.clone().iter().zip(changed) {
            let group = &self.groups[&self.shard_of(topic)];
            let mut replicas = group.replicas.values();
            let has_row = replicas.any(|replica| replica.stored_class(topic).is_some());
            if (from, to) == (Class::Ephemeral, Class::Durable) && !has_row {
                // Its stream ends, as if the topic were deleted.
                self.oracle.delete_requested(topic);
            }
        }
        if self.rng.one_in(8) {
            self.rules.create = match self.rules.create {
                CreatePolicy::OnUse => CreatePolicy::Explicit,
                CreatePolicy::Explicit => CreatePolicy::OnUse,
            };
        }
        self.rules.version += 1;
        self.note_rules();
    }

    /// Tells the oracle if the rules now let slow sessions skip messages.
    pub(crate) fn note_rules(&mut self) {
        let skips = |layer: &RuleLayer| layer.slow == Some(Slow::Conflate);
        if self.rules.rows().iter().any(|(_, row)| skips(&row.rules)) {
            for topic in self.topics.clone() {
                self.oracle.truth(&topic).conflated = true;
            }
        }
    }
}
