//! The usage of tenants whose rows are partly in files and partly in memory.

use std::collections::BTreeMap;

use fanfare_core::level::KNOWN;
use fanfare_core::rule::Class;
use fanfare_core::shard::Command;
use fanfare_core::testing::{content, retain, topic};
use fanfare_core::usage::{Usage, UsageRequest};

use super::logs::Log;
use super::node::{Node, new_disk};
use crate::replica::SCAN_STEP;
use crate::usage::read_step;

impl Node {
    /// Returns the usage of all tenants of a pattern, and the number of steps that it took.
    async fn usage(&self, pattern: &str, exact: bool) -> (BTreeMap<String, Usage>, usize) {
        let (mut all, mut steps) = (BTreeMap::<String, Usage>::new(), 0);
        let mut next = Some(String::new());
        while let Some(after) = next {
            let request = UsageRequest {
                pattern: pattern.parse().unwrap(),
                after,
                max_tenants: 1,
                exact,
            };
            // At the running time 0, no topic is due to be forgotten.
            let step = read_step(&self.replica, request, 0).await.unwrap();
            for (tenant, usage) in step.tenants {
                *all.entry(tenant.to_string()).or_default() += usage;
            }
            (next, steps) = (step.next, steps + 1);
        }
        (all, steps)
    }

    pub(super) async fn assert_usage_is_as_listed(&self) {
        let mut listed = BTreeMap::<String, Usage>::new();
        for info in self.list().await {
            if let Some((tenant, _)) = info.name.as_str().split_once('.')
                && info.rules.class == Class::Durable
            {
                *listed.entry(tenant.to_owned()).or_default() += Usage {
                    bytes: info.bytes + info.value_bytes,
                    topics: 1,
                    published: info.head.offset.0,
                };
            }
        }
        assert_eq!(self.usage("*.>", true).await.0, listed);
        for (tenant, bound) in self.usage("*.>", false).await.0 {
            assert!(bound.bytes >= listed[&tenant].bytes, "{tenant}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenant_is_measured_without_walking_over_its_neighbours() {
    let (mut node, mut log) = (Node::start(new_disk(), 64 << 20), Log::at_level(KNOWN));
    log.set_rules([("t.b.short", retain(2).into())]);
    for number in 0..SCAN_STEP + 10 {
        log.publish(&format!("t.b.{number}"), "hi");
    }
    (0..5).for_each(|_| log.publish("t.b.short", "hi"));
    node.catch_up(&log.entries).await;
    node.checkpoint();
    node.restart();

    let (topic, epoch) = (topic("t.b.7"), None);
    log.push(Command::Delete { topic, epoch });
    log.publish("t.b.short", "hi");
    for number in 0..SCAN_STEP {
        log.publish(&format!("t.a.{number}"), "hi");
        log.publish(&format!("t.c.{number}"), "hi");
    }
    node.catch_up(&log.entries).await;

    let others = SCAN_STEP as u64 + 9;
    let usage = Usage {
        bytes: (others + 2) * content("hi").cost(),
        topics: others + 1,
        published: others + 6,
    };
    let expected = BTreeMap::from([("t.b".to_owned(), usage)]);
    assert_eq!(node.usage("t.b.>", true).await, (expected, 2));
}
