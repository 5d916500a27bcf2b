//! `fanfare top`: live load statistics, computed from pairs of consecutive samples. On a terminal
//! the table is redrawn; otherwise it is printed once.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

use fanfare_client::{Admin, NodeCounts, NodeOverview, Overview, ShardOverview};
use fanfare_core::id::NodeId;
use fanfare_core::likeness::UNLIKE;
use fanfare_core::view::NodeState;
use serde_json::{Value, json};

use crate::args::Top;
use crate::failure::Failure;
use crate::node::{name_of, state};
use crate::paint::{Ink, Paint};
use crate::table::{bytes, table, tame};
use crate::{output, reach};

pub fn run(args: &Top) -> Result<(), Failure> {
    if args.interval < Duration::from_millis(100) {
        return Err(Failure::Usage("--interval: at least 100ms".to_owned()));
    }
    reach::administer(&args.reach, async |machine, _| {
        let admin = Admin::new(machine.clone(), &reach::endpoints(&args.reach)?);
        let screen = std::io::stdout().is_terminal() && !args.json;
        let mut left = args.count.or((!screen).then_some(1));
        let began = machine.clock.now();
        let mut before = look(&admin).await?;
        // The time spent waiting for a hung node in the first sample counts towards the interval.
        let mut next = began.saturating_add(args.interval);
        while left != Some(0) {
            machine.clock.sleep_until(next).await;
            next = machine.clock.now().saturating_add(args.interval);
            let now = match look(&admin).await {
                Ok(look) => look,
                Err(error) if screen => {
                    output::note(&format!("{error}; trying again"));
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let frame = Frame::between(&before, &now);
            before = now;
            left = left.map(|n| n - 1);
            if args.json {
                output::line(&frame.as_json().to_string())?;
                continue;
            }
            if screen {
                output::text("\x1b[H\x1b[J")?;
            }
            output::line(&frame.text(Paint::stdout()))?;
        }
        Ok(())
    })
}

/// The upper bound of the last finite bucket in the nodes' latency histograms.
const LONGEST: Duration = Duration::from_secs(60);

/// A sample of the cluster state and of each node's counters.
struct Look {
    overview: Overview,
    counts: BTreeMap<NodeId, NodeCounts>,
}

async fn look(admin: &Admin) -> Result<Look, fanfare_client::AdminError> {
    let overview = admin.joined().await?;
    let nodes = admin.everywhere(&overview, None).await;
    let said = nodes.counts().await.into_iter();
    let counts = said.filter_map(|(_, said)| said.ok().map(|counts| (counts.node, counts)));
    Ok(Look {
        counts: counts.collect(),
        overview,
    })
}

/// One node's statistics between two samples. `told` is `None` if the node did not respond.
#[derive(Debug, PartialEq)]
struct Line {
    name: String,
    state: &'static str,
    leads: usize,
    lag: u64,
    told: Option<Totals>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Totals {
    sessions: u64,
    published: f64,
    delivered: f64,
    requests: f64,
    gaps: f64,
    log: u64,
    /// The p99 latencies (this field and the next two), if there were any events.
    ack: Option<Duration>,
    delivery: Option<Duration>,
    sync: Option<Duration>,
    /// The number of sessions that are behind.
    behind: u64,
    /// The percentage of the history budget in use, for the node or its fullest shard, whichever is
    /// higher.
    history: u64,
}

/// One update of the display.
#[derive(Debug, PartialEq)]
struct Frame {
    version: u64,
    shards: usize,
    led: usize,
    lines: Vec<Line>,
}

impl Frame {
    fn between(before: &Look, now: &Look) -> Self {
        let overview = &now.overview;
        let line = |node: &fanfare_client::NodeOverview| {
            let led = overview.shards.iter().filter(|s| s.leader == Some(node.id));
            Line {
                name: name_of(overview, node.id),
                state: state(node),
                lag: lag(led.clone()),
                leads: led.count(),
                told: now
                    .counts
                    .get(&node.id)
                    .map(|counts| told(before.counts.get(&node.id), counts)),
            }
        };
        let led = overview.shards.iter().filter(|s| s.leader.is_some());
        Self {
            version: overview.version,
            shards: overview.shards.len(),
            led: led.count(),
            lines: overview.nodes.iter().filter(is_here).map(line).collect(),
        }
    }

    fn total(&self) -> Totals {
        let told = self.lines.iter().filter_map(|line| line.told);
        told.fold(Totals::default(), |sum, one| Totals {
            sessions: sum.sessions + one.sessions,
            published: sum.published + one.published,
            delivered: sum.delivered + one.delivered,
            requests: sum.requests + one.requests,
            gaps: sum.gaps + one.gaps,
            log: sum.log + one.log,
            // For latencies, show the worst node.
            ack: sum.ack.max(one.ack),
            delivery: sum.delivery.max(one.delivery),
            sync: sum.sync.max(one.sync),
            behind: sum.behind + one.behind,
            history: sum.history.max(one.history),
        })
    }

    fn text(&self, paint: Paint) -> String {
        let head = "NODE|STATE|>LEADS|>LAG|>SESSIONS|>PUBLISH/s|>DELIVER/s|>REQUESTS/s|>GAPS/s|>BEHIND|>ACK\
                    |>DELIVERY|>SYNC|>HISTORY|>LOG";
        let mut rows: Vec<[String; 15]> = self.lines.iter().map(cells).collect();
        let (leads, lag) = (
            self.lines.iter().map(|line| line.leads).sum(),
            self.lines.iter().map(|line| line.lag).sum(),
        );
        rows.push(cells(&Line {
            name: "all".to_owned(),
            state: "",
            leads,
            lag,
            told: Some(self.total()),
        }));
        let mut lines = table(head, &rows);
        lines[0] = paint.ink(Ink::Faint, &lines[0]);
        for (at, line) in self.lines.iter().enumerate() {
            if line.told.is_none() || line.state != "active" {
                lines[at + 1] = paint.ink(Ink::Warn, &lines[at + 1]);
            }
        }
        let (version, nodes) = (self.version, self.lines.len());
        let (led, shards) = (self.led, self.shards);
        let head = format!("view {version}, {nodes} nodes, {led} of {shards} shards have a leader");
        let head = match led == shards {
            true => head,
            false => paint.ink(Ink::Bad, &head),
        };
        format!("{head}\n{}", lines.join("\n"))
    }

    fn as_json(&self) -> Value {
        let node = |line: &Line| {
            let told = line.told.map(|told| {
                json!({
                    "sessions": told.sessions,
                    "published_per_s": told.published,
                    "delivered_per_s": told.delivered,
                    "requests_per_s": told.requests,
                    "gaps_per_s": told.gaps,
                    "log_bytes": told.log,
                    "ack_ms": told.ack.map(millis),
                    "delivery_ms": told.delivery.map(millis),
                    "sync_ms": told.sync.map(millis),
                    "sessions_behind": told.behind,
                    "history_percent": told.history,
                })
            });
            json!({ "name": line.name, "state": line.state, "leads": line.leads, "lag": line.lag, "counts": told })
        };
        json!({
            "version": self.version,
            "shards": self.shards,
            "shards_led": self.led,
            "nodes": self.lines.iter().map(node).collect::<Vec<_>>(),
        })
    }
}

/// Returns the total number of entries that replicas are behind. A diverged replica has no count,
/// and is skipped.
fn lag<'a>(shards: impl Iterator<Item = &'a ShardOverview>) -> u64 {
    let replicas = shards.flat_map(|shard| &shard.replicas);
    let behind = replicas.filter_map(|replica| replica.behind);
    behind.filter(|entries| *entries != UNLIKE).sum()
}

fn told(before: Option<&NodeCounts>, now: &NodeCounts) -> Totals {
    let value = |counts: &NodeCounts, name: &str| counts.values.get(name).copied().unwrap_or(0);
    // A clock or counter that goes backwards means that the node restarted, so there is no rate
    // yet.
    let rate = |name: &str| {
        let Some(before) = before.filter(|before| before.at < now.at) else {
            return 0.0;
        };
        let grown = value(now, name).saturating_sub(value(before, name));
        grown as f64 / now.at.saturating_sub(before.at).as_secs_f64()
    };
    let used = |bytes: &str, most: &str| match value(now, most) {
        0 => 0,
        most => value(now, bytes).saturating_mul(100) / most,
    };
    let most = |name| most_took(before.filter(|before| before.at < now.at), now, name);
    Totals {
        sessions: value(now, "sessions"),
        published: rate("published"),
        delivered: rate("delivered"),
        requests: rate("requests"),
        gaps: rate("gaps"),
        log: value(now, "log_bytes"),
        ack: most("ack_us_"),
        delivery: most("delivery_us_"),
        sync: most("log_sync_us_"),
        behind: value(now, "sessions_behind"),
        history: used("history_bytes", "history_budget_bytes")
            .max(used("history_shard_bytes", "history_share_bytes")),
    }
}

/// Returns the p99 since the previous sample, as the upper bound of its histogram bucket. Returns
/// `None` if there were no events.
fn most_took(before: Option<&NodeCounts>, now: &NodeCounts, name: &str) -> Option<Duration> {
    let counted = |counts: &NodeCounts, step: &str| counts.values.get(step).copied().unwrap_or(0);
    let steps = now.values.iter().filter_map(|(step, count)| {
        let end = step.strip_prefix(name)?;
        let end = end.parse().map_or(Duration::MAX, Duration::from_micros);
        let before = before.map_or(0, |before| counted(before, step));
        Some((end, count.saturating_sub(before)))
    });
    let steps: BTreeMap<Duration, u64> = steps.collect();
    let all: u64 = steps.values().sum();
    let mut left = all - all / 100;
    let reached = steps.into_iter().find(|(_, count)| {
        let within = *count >= left;
        left = left.saturating_sub(*count);
        within
    });
    reached.filter(|_| all > 0).map(|(end, _)| end)
}

/// Converts a latency to milliseconds, capped at the last finite bucket.
fn millis(time: Duration) -> f64 {
    time.min(LONGEST).as_secs_f64() * 1_000.0
}

fn took(time: Option<Duration>) -> String {
    match time {
        None => "-".to_owned(),
        Some(time) if time > LONGEST => format!(">{}s", LONGEST.as_secs()),
        Some(time) if time < Duration::from_secs(1) => format!("{}ms", millis(time)),
        Some(time) => format!("{}s", time.as_secs_f64()),
    }
}

fn cells(line: &Line) -> [String; 15] {
    let number = |shown: fn(Totals) -> String| line.told.map_or_else(|| "-".to_owned(), shown);
    [
        tame(&line.name, 24),
        line.state.to_owned(),
        line.leads.to_string(),
        line.lag.to_string(),
        number(|told| told.sessions.to_string()),
        number(|told| format!("{:.0}", told.published)),
        number(|told| format!("{:.0}", told.delivered)),
        number(|told| format!("{:.0}", told.requests)),
        number(|told| format!("{:.0}", told.gaps)),
        number(|told| told.behind.to_string()),
        number(|told| took(told.ack)),
        number(|told| took(told.delivery)),
        number(|told| took(told.sync)),
        number(|told| format!("{}%", told.history)),
        number(|told| bytes(told.log)),
    ]
}

/// Returns false for a removed node.
fn is_here(node: &&NodeOverview) -> bool {
    node.state != Some(NodeState::Gone)
}

#[cfg(test)]
mod tests {
    use fanfare_client::ReplicaOverview;
    use fanfare_core::id::ReplicaId;

    use super::*;

    fn counts(at: u64, delivered: u64) -> NodeCounts {
        NodeCounts {
            node: NodeId(1),
            at: Duration::from_secs(at),
            values: BTreeMap::from([
                ("delivered".to_owned(), delivered),
                ("sessions".to_owned(), 7),
            ]),
        }
    }

    #[test]
    fn rates_are_what_has_grown_by_the_nodes_own_clock() {
        let rates = told(Some(&counts(10, 100)), &counts(12, 500));
        assert_eq!((rates.delivered, rates.sessions), (200.0, 7));
        let again = told(Some(&counts(100, 9_000)), &counts(1, 5));
        assert!(
            again.delivered.abs() < f64::EPSILON,
            "started again: no rate"
        );
        assert!(told(None, &counts(1, 5)).delivered.abs() < f64::EPSILON);
    }

    #[test]
    fn a_slow_node_shows_what_99_of_100_took_since_the_last_look() {
        let counts = |at, steps: [u64; 4]| {
            let ends = ["1000", "5000", "250000", "more"].map(|end| format!("ack_us_{end}"));
            NodeCounts {
                values: ends.into_iter().zip(steps).collect(),
                ..counts(at, 0)
            }
        };
        let ms = |ms| Some(Duration::from_millis(ms));
        let ack = |before, now| told(Some(&counts(1, before)), &counts(3, now)).ack;
        assert_eq!(ack([900, 0, 50, 0], [900, 0, 50, 0]), None, "nothing new");
        assert_eq!(ack([900, 0, 50, 0], [999, 0, 51, 0]), ms(1));
        assert_eq!(ack([900, 0, 50, 0], [990, 8, 52, 0]), ms(250));
        assert_eq!(ack([0; 4], [0, 0, 0, 1]), Some(Duration::MAX));
        assert_eq!(ack([0; 4], [0, 1, 0, 0]), ms(5));
    }

    #[test]
    fn replicas_that_differ_do_not_count_as_lag() {
        let replica = |behind| ReplicaOverview {
            id: ReplicaId(1),
            node: NodeId(1),
            behind,
            votes: None,
        };
        let behind = [Some(UNLIKE), Some(7), None, Some(UNLIKE)];
        let shard = ShardOverview {
            replicas: behind.map(replica).into(),
            ..ShardOverview::default()
        };
        assert_eq!(lag([shard].iter()), 7);
    }

    #[test]
    fn a_node_that_says_nothing_has_no_numbers() {
        let line = |name: &str, told| Line {
            name: name.to_owned(),
            state: "active",
            leads: 2,
            lag: 3,
            told,
        };
        let some = Totals {
            sessions: 7,
            delivered: 200.0,
            ack: Some(Duration::from_micros(2_500)),
            sync: Some(Duration::MAX),
            ..Totals::default()
        };
        let frame = Frame {
            version: 12,
            shards: 4,
            led: 4,
            lines: vec![line("n1", Some(some)), line("n2", None)],
        };
        let text = frame.text(Paint::plain());
        let rows: Vec<Vec<&str>> = text
            .lines()
            .map(|l| l.split_whitespace().collect())
            .collect();
        assert_eq!(
            rows[2],
            [
                "n1", "active", "2", "3", "7", "0", "200", "0", "0", "0", "2.5ms", "-", ">60s",
                "0%", "0", "B"
            ]
        );
        assert_eq!(
            rows[3],
            [
                "n2", "active", "2", "3", "-", "-", "-", "-", "-", "-", "-", "-", "-", "-", "-"
            ]
        );
        assert_eq!(
            rows[4],
            [
                "all", "4", "6", "7", "0", "200", "0", "0", "0", "2.5ms", "-", ">60s", "0%", "0",
                "B"
            ]
        );
        let json = frame.as_json();
        assert_eq!(json["nodes"][1]["counts"], Value::Null);
        assert_eq!(json["nodes"][0]["counts"]["delivered_per_s"], 200.0);
    }
}
