//! `fanfare topic list --rates`: finds the busiest topics by sampling their heads twice.

use std::collections::HashMap;
use std::time::Duration;

use fanfare_client::{Admin, Machine, TopicRow};
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Position;
use serde_json::json;

use super::for_each_topic;
use crate::failure::Failure;
use crate::missing::MissingShards;
use crate::output;
use crate::table::{age, table};

/// The head of a topic, and when it was sampled.
struct Sample {
    head: Position,
    at: Duration,
}

/// A topic that received messages between the two samples.
struct TopicGrowth {
    name: TopicName,
    per_second: f64,
    head: Position,
}

/// Takes two samples, separated by `interval`, and prints the topics that grew, fastest first.
pub async fn list(
    machine: &Machine,
    admin: &Admin,
    pattern: Option<&TopicPattern>,
    interval: Duration,
    json: bool,
) -> Result<(), Failure> {
    let mut missing = MissingShards::default();
    let before = sample_heads(machine, admin, pattern, &mut missing).await?;
    machine.clock.sleep(interval).await;
    let mut grown = Vec::new();
    for (name, sample) in sample_heads(machine, admin, pattern, &mut missing).await? {
        let per_second = rate(before.get(&name), &sample, interval);
        if per_second > 0.0 {
            let head = sample.head;
            grown.push(TopicGrowth {
                name,
                per_second,
                head,
            });
        }
    }
    grown.sort_by(|a, b| {
        let faster = b.per_second.total_cmp(&a.per_second);
        faster.then_with(|| a.name.cmp(&b.name))
    });
    print(&grown, interval, &missing, json)?;
    missing.require_none("the list is incomplete")
}

/// Returns the head of every matching topic.
async fn sample_heads(
    machine: &Machine,
    admin: &Admin,
    pattern: Option<&TopicPattern>,
    missing: &mut MissingShards,
) -> Result<HashMap<TopicName, Sample>, Failure> {
    let mut samples = HashMap::new();
    let record = |topic: TopicRow, _: &MissingShards| {
        let (head, at) = (topic.info.head, machine.clock.now());
        samples.insert(topic.info.name, Sample { head, at });
        Ok(())
    };
    for_each_topic(admin, pattern, missing, record).await?;
    Ok(samples)
}

/// Returns the messages per second between two samples. A new or recreated topic counts from zero.
fn rate(before: Option<&Sample>, now: &Sample, interval: Duration) -> f64 {
    let before = before.filter(|sample| sample.head.epoch == now.head.epoch);
    let (from, over) = before.map_or((0, interval), |sample| {
        (sample.head.offset.0, now.at.saturating_sub(sample.at))
    });
    let grown = now.head.offset.0.saturating_sub(from);
    grown as f64 / over.max(Duration::from_millis(1)).as_secs_f64()
}

fn print(
    grown: &[TopicGrowth],
    interval: Duration,
    missing: &MissingShards,
    json: bool,
) -> Result<(), Failure> {
    if json {
        let line = |topic: &TopicGrowth| {
            let rate = (topic.per_second * 10.0).round() / 10.0;
            json!({ "name": topic.name.as_str(), "messages_per_second": rate, "head": topic.head.to_string() })
        };
        return output::lines(grown.iter().map(|topic| missing.mark(line(topic))));
    }
    if grown.is_empty() {
        let within = age(interval);
        return output::line(&format!("no topic received a message within {within}"));
    }
    let cells = |topic: &TopicGrowth| {
        let (rate, head) = (format!("{:.1}", topic.per_second), topic.head.to_string());
        [rate, head, topic.name.to_string()]
    };
    let rows: Vec<_> = grown.iter().map(cells).collect();
    output::lines(table(">MESSAGES/s|>HEAD|TOPIC", &rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(head: &str, at: u64) -> Sample {
        Sample {
            head: head.parse().unwrap(),
            at: Duration::from_secs(at),
        }
    }

    #[test]
    fn a_rate_counts_the_messages_between_two_samples() {
        let two = Duration::from_secs(2);
        let now = sample("7-130", 14);
        assert_eq!(rate(Some(&sample("7-100", 11)), &now, two), 10.0);
        assert_eq!(rate(Some(&now), &now, two), 0.0);
        // The topic was created, or deleted and recreated, after the first sample.
        assert_eq!(rate(None, &now, two), 65.0);
        assert_eq!(rate(Some(&sample("3-9000", 11)), &now, two), 65.0);
    }
}
