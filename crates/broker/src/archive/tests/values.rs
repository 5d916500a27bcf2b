//! The values of topics in a replica's files: merges, transfers, erasure, counting and damage.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::end::EndReason;
use fanfare_core::fair::Tenants;
use fanfare_core::level::KNOWN;
use fanfare_core::message::Message;
use fanfare_core::shard::Command;
use fanfare_core::state::{StateRequest, value_cost};
use fanfare_core::testing::{
    dedup_age, draft, end_after, ending, setting, shared_state, topic, unsetting, value_name,
};
use fanfare_host::{Rng as _, SeededRng};

use super::logs::{Log, TOPICS, pick};
use super::node::{Node, new_disk};
use super::stories::corrupt;
use super::{maintain, seeds};

/// Some names are prefixes of others, because their keys must not mix.
const NAMES: [&str; 3] = ["x", "x.1", "y"];

impl Log {
    /// Returns a log whose topics have state, retain little, and are soon forgotten.
    fn with_state() -> Self {
        let (mut log, mut rules) = (Self::at_level(KNOWN), shared_state());
        rules.rules = dedup_age(1);
        rules.rules.retain_count = Some(2);
        rules.rules.retain_age = Some(Duration::from_secs(2));
        rules.forget_after = Some(Duration::from_secs(2));
        log.set_rules([(">", rules)]);
        log
    }

    fn set(&mut self, topic: &str, name: &str, payload: &str) {
        self.place(vec![setting(topic, name, payload)]);
    }

    fn sweep(&mut self) {
        let (topics, settled) = (TOPICS.map(topic).to_vec(), 0);
        self.push(Command::Sweep { topics, settled });
    }

    fn push_any_change(&mut self, rng: &SeededRng) {
        self.now_ms += [0, 0, 700, 3_000][pick(rng, 4)];
        let (name, entry) = (topic(TOPICS[pick(rng, TOPICS.len())]), self.entries.len());
        match rng.below(30) {
            0 => self.push(Command::Delete {
                topic: name,
                epoch: None,
            }),
            1 => self.push(Command::Repair {
                seconds: entry as u64,
            }),
            2..5 => self.sweep(),
            5..8 => {
                let offset = self.head(&name).saturating_sub(rng.below(4));
                self.delete_message(&name, offset, false);
            }
            _ => {
                let drafts = (0..=rng.below(4)).map(|number| {
                    let topic = TOPICS[pick(rng, TOPICS.len())];
                    let name = NAMES[pick(rng, NAMES.len())];
                    let padding = ".".repeat([0, 20, 3_000][pick(rng, 3)]);
                    match rng.below(2) {
                        0 => setting(topic, name, format!("{entry}/{number}{padding}")),
                        _ => unsetting(topic, name),
                    }
                });
                self.place(drafts.collect());
            }
        }
    }
}

impl Node {
    async fn selected(&self, request: &StateRequest) -> Vec<Arc<Message>> {
        let read = {
            let shard = self.replica.read_with(&request.topic).await.unwrap();
            self.replica.begin_values(&shard, request)
        };
        self.replica.read_values(read).await.unwrap()
    }

    async fn payloads(&self, name: &str) -> Vec<String> {
        let values = self.selected(&StateRequest::new(topic(name))).await;
        let text =
            |value: &Arc<Message>| String::from_utf8_lossy(&value.content.payload).into_owned();
        values.iter().map(text).collect()
    }

    async fn write(&mut self, log: &Log) {
        self.catch_up(&log.entries).await;
        self.checkpoint();
    }

    /// Asserts that the totals of the rows and of the shard are those of the values.
    async fn assert_totals(&self) {
        let mut sum = 0;
        for info in self.list().await {
            let values = self.selected(&StateRequest::new(info.name)).await;
            let contents = values.iter().map(|value| &value.content);
            let bytes: u64 = contents
                .map(|one| value_cost(one.meta.set().unwrap(), one))
                .sum();
            assert_eq!(
                (info.values, info.value_bytes),
                (values.len() as u64, bytes)
            );
            sum += bytes;
        }
        assert_eq!(self.replica.read().value_bytes(), sum);
    }

    async fn assert_same_values(&self, expected: &Self) {
        for name in TOPICS {
            let mut requests = [(); 3].map(|()| StateRequest::new(topic(name)));
            requests[1].name = Some(value_name("x"));
            requests[2].prefix = "x.".to_owned();
            for request in &requests {
                let is_same = self.selected(request).await == expected.selected(request).await;
                assert!(is_same, "{request:?} at entry {}", self.applied());
            }
        }
        self.assert_totals().await;
        self.assert_equals(expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn caches_flushes_merges_restarts_and_transfers_change_no_value() {
    for seed in seeds(4) {
        let (mut log, rng) = (Log::with_state(), SeededRng::new(seed));
        let mut expected = Node::after(&[]).await;
        let mut nodes = [0, 64 << 20].map(|budget| Node::start(new_disk(), budget));
        for _ in 0..250 {
            log.push_any_change(&rng);
            expected.catch_up(&log.entries).await;
            for node in &mut nodes {
                node.catch_up(&log.entries).await;
                if rng.below(25) == 0 {
                    node.assert_same_values(&expected).await;
                }
                maintain(node, &rng).await;
                if rng.below(60) == 0 {
                    node.restart();
                }
            }
        }
        let mut new = Node::start(new_disk(), 0);
        new.receive(&nodes[0]).await;
        for node in nodes.iter_mut().chain([&mut new]) {
            node.catch_up(&log.entries).await;
            node.scrub().await;
            node.assert_same_values(&expected).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_flush_may_end_while_an_entry_that_changes_values_is_prepared() {
    let mut log = Log::with_state();
    log.set("a", "x", "1");
    let mut node = Node::start(new_disk(), 0);
    node.catch_up(&log.entries).await;
    for name in ["y", "x.1"] {
        log.place(vec![setting("a", "x", "2"), setting("a", name, "3")]);
        let entry = log.entries.last().unwrap();
        node.prepare(entry).await;
        node.checkpoint();
        node.apply_prepared(log.entries.len(), entry);
    }
    node.assert_same_values(&Node::after(&log.entries).await)
        .await;
}

#[tokio::test(start_paused = true)]
async fn no_value_returns_when_a_forgotten_topic_continues() {
    let (mut node, mut log) = (Node::start(new_disk(), 0), Log::with_state());
    log.set("a", "x", "old");
    node.write(&log).await;
    log.place(vec![unsetting("a", "x")]);
    log.now_ms += 10_000;
    log.sweep();
    node.catch_up(&log.entries).await;
    assert_eq!(node.replica.read().remnant_count(), 1);
    log.set("a", "y", "new");
    node.write(&log).await;
    node.restart();
    assert_eq!(node.payloads("a").await, ["new"]);
}

/// Returns a replica whose files have two values that are current, and four that are not.
async fn with_dead_values() -> Node {
    let (mut node, mut log) = (Node::start(new_disk(), 0), Log::with_state());
    log.set("a.1", "x", &".".repeat(3_000));
    log.set("a", "name-of-anna", "<deleted>");
    log.set("a", "x", "<replaced>");
    log.set("a", "y", "<unset>");
    log.set("b.1", "x", "<of a deleted topic>");
    node.write(&log).await;
    log.set("a", "x", "<current>");
    log.place(vec![unsetting("a", "y")]);
    log.delete_message(&topic("a"), 1, false);
    log.push(Command::Delete {
        topic: topic("b.1"),
        epoch: None,
    });
    node.write(&log).await;
    node
}

#[tokio::test(start_paused = true)]
async fn after_a_scrub_no_file_has_a_value_that_is_gone_or_its_name() {
    let mut node = with_dead_values().await;
    let gone = [
        "of-anna",
        "<deleted>",
        "<replaced>",
        "<unset>",
        "<of a deleted topic>",
    ];
    assert_eq!(gone.map(|text| node.stores(text)), [true; 5]);
    node.scrub().await;
    assert_eq!(gone.map(|text| node.stores(text)), [false; 5]);
    assert_eq!(node.payloads("a").await, ["<current>"]);
}

#[tokio::test(start_paused = true)]
async fn a_scrub_erases_final_values_that_have_expired_although_their_row_is_back() {
    let (mut node, mut log) = (Node::start(new_disk(), 0), Log::at_level(KNOWN));
    let mut rules = end_after(30);
    (rules.state, rules.rules) = (shared_state().state, dedup_age(1));
    rules.rules.retain_age = Some(Duration::from_secs(2));
    rules.forget_after = Some(Duration::from_secs(60));
    log.set_rules([(">", rules)]);
    log.set("a", "x", "<final>");
    log.place(vec![ending(EndReason::Done, draft("a", ""))]);
    for is_kept in [true, false] {
        log.now_ms += 40_000;
        log.sweep();
        // A refused publish restores the row of a forgotten topic.
        log.set("a", "x", "<late>");
        node.write(&log).await;
        node.scrub().await;
        assert_eq!(node.stores("<final>"), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn a_count_protects_the_current_values_and_no_others() {
    let protected = async |node: &Node| {
        let counted = node.archive().count(1 << 30, &Tenants::default()).await;
        counted.unwrap().1.contents.protected
    };
    let mut node = with_dead_values().await;
    let before = protected(&node).await;
    node.scrub().await;
    assert_eq!(protected(&node).await, before);
    assert!(before >= node.archive().tables().row_bytes());
}

#[tokio::test(start_paused = true)]
async fn the_values_that_are_left_after_an_accepted_loss_are_counted_again() {
    // The first block has only values, and the last one has the row.
    for is_row_lost in [false, true] {
        let (mut node, mut log) = (Node::start(new_disk(), 0), Log::with_state());
        for number in 0..40 {
            log.set("a", &format!("x.{number:02}"), &".".repeat(3_000));
        }
        log.now_ms += 10_000;
        log.sweep();
        node.write(&log).await;
        corrupt(
            &node,
            &node.files("rows")[0],
            if is_row_lost { 98 } else { 0 },
        );
        node.restart();
        assert_eq!(
            node.replica.read_with(&topic("a")).await.is_err(),
            is_row_lost
        );

        assert_eq!(node.replica.salvage_rows().unwrap(), 1);
        log.push(Command::Repair { seconds: 5 });
        node.write(&log).await;
        node.restart();
        assert!((20..40).contains(&node.payloads("a").await.len()));
        node.assert_totals().await;
    }
}
