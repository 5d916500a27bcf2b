//! The two drivers of a torture run, a publisher and a subscriber. Their observations are recorded
//! in the event log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use fanfare_checker::{AckLevel, Event, Position, Reached, SinceText, hash};
use fanfare_tests::wait;
use fanfare_workload::{EventLog, checker_position};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::task::AbortOnDropHandle;

use super::driver::Driver;
use super::plan::Plan;
use super::torture::connect;

pub(super) const TOPICS: [&str; 2] = ["torture.a", "torture.b"];
const READER: &str = "reader";
const PUBLISHER: &str = "publisher";
/// The limit on pending drafts, below the 1,000 that a client queues.
const MAX_PENDING: usize = 800;
/// A basic client publishes one at a time, so the others wait in the pipe to its driver.
const MAX_PENDING_BASIC: usize = 20;

/// The state reported by both drivers so far.
#[derive(Default)]
struct Observed {
    /// Drafts without an outcome, by their number.
    waiting: Mutex<BTreeMap<u64, &'static str>>,
    ready: Mutex<BTreeMap<String, Position>>,
    reached: Mutex<BTreeMap<String, Position>>,
    seen: AtomicU64,
    over: AtomicBool,
    /// The first violation, if any.
    violation: Mutex<Option<String>>,
}

/// The running drivers.
pub(super) struct Witness {
    events: Arc<EventLog>,
    observed: Arc<Observed>,
    reader: Driver,
    publisher: Arc<tokio::sync::Mutex<Driver>>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Witness {
    /// Starts both drivers. Publishing begins once the subscriptions are confirmed.
    pub(super) async fn start(
        plan: &Plan,
        urls: &[String],
        events: &Arc<EventLog>,
    ) -> Result<Self> {
        let observed = Arc::<Observed>::default();
        let (read, seen) = mpsc::unbounded_channel();
        let (published, publisher_lines) = mpsc::unbounded_channel();
        let reader = Driver::start(&plan.driver, read)?;
        let publisher = Driver::start(&plan.driver, published)?;
        reader.send_command(&connect(urls)).await?;
        publisher.send_command(&connect(urls)).await?;
        for topic in TOPICS {
            let event = Event::Subscribe {
                sub: READER.to_owned(),
                session: topic.to_owned(),
                transport: "any".to_owned(),
                node: "any".to_owned(),
                topic: topic.to_owned(),
                since: SinceText("latest".to_owned()),
            };
            events.record(READER, event);
            let command = json!({"do": "subscribe", "as": topic, "topic": topic});
            reader.send_command(&command).await?;
        }
        let publisher = Arc::new(tokio::sync::Mutex::new(publisher));
        let listen = |mut lines: mpsc::UnboundedReceiver<Value>, by: &'static str| {
            let (events, observed) = (Arc::clone(events), Arc::clone(&observed));
            AbortOnDropHandle::new(tokio::spawn(async move {
                while let Some(line) = lines.recv().await {
                    if let Err(why) = observed.on_driver_line(&events, by, &line) {
                        observed
                            .violation
                            .lock()
                            .get_or_insert(format!("{by}: {why:#}: {line}"));
                    }
                }
                if !observed.over.load(Ordering::Relaxed) {
                    observed
                        .violation
                        .lock()
                        .get_or_insert(format!("the driver of the {by} has ended"));
                }
            }))
        };
        let mut tasks = vec![listen(seen, READER), listen(publisher_lines, PUBLISHER)];
        let mut witness = Self {
            events: Arc::clone(events),
            observed: Arc::clone(&observed),
            reader,
            publisher: Arc::clone(&publisher),
            _tasks: Vec::new(),
        };
        let all_ready = |witness: &Self| witness.observed.ready.lock().len() == TOPICS.len();
        let ready = witness.until(Duration::from_secs(30), all_ready).await;
        ready.context("the subscriptions were not answered")?;
        let limit = match plan.basic {
            true => MAX_PENDING_BASIC,
            false => MAX_PENDING,
        };
        let publishing = publish(publisher, Arc::clone(events), observed, plan.rate, limit);
        tasks.push(AbortOnDropHandle::new(tokio::spawn(publishing)));
        witness._tasks = tasks;
        Ok(witness)
    }

    /// Messages that arrived.
    pub(super) fn seen(&self) -> u64 {
        self.observed.seen.load(Ordering::Relaxed)
    }

    pub(super) fn fault(&self, fault: &str) {
        let event = Event::Fault {
            fault: fault.to_owned(),
            target: "clients".to_owned(),
            phase: "begin".to_owned(),
        };
        self.events.record("relay", event);
    }

    /// Has both clients connect now.
    pub(super) async fn retry(&self) -> Result<()> {
        let retry = json!({"do": "retry"});
        self.reader.send_command(&retry).await?;
        self.publisher.lock().await.send_command(&retry).await
    }

    /// Waits until the drivers' output satisfies a condition.
    pub(super) async fn until(&self, limit: Duration, is: impl Fn(&Self) -> bool) -> Result<()> {
        let waited = wait::until("the clients", limit, || async {
            if let Some(violation) = &*self.observed.violation.lock() {
                return Ok(Err(anyhow!("{violation}")));
            }
            let waiting = self.observed.waiting.lock().len();
            ensure!(
                is(self),
                "{} messages seen, {waiting} drafts wait",
                self.seen()
            );
            Ok::<_, anyhow::Error>(Ok(()))
        });
        let driver_errors = || self.reader.errors();
        waited
            .await
            .with_context(driver_errors)?
            .with_context(driver_errors)
    }

    /// Stops publishing, waits until every draft has an outcome and every acked message is
    /// delivered, and stops both drivers.
    pub(super) async fn finish(&mut self, limit: Duration) -> Result<()> {
        self.observed.over.store(true, Ordering::Relaxed);
        // A draft whose outcome is unknown is tried for a minute.
        let is_settled = |witness: &Self| witness.observed.waiting.lock().is_empty();
        let all_settled = self.until(Duration::from_secs(90), is_settled).await;
        all_settled.context("drafts have no outcome")?;
        let all = |witness: &Self| {
            let reached = witness.observed.reached.lock();
            TOPICS.iter().all(|topic| {
                let acked = witness.events.acked(topic).map(checker_position);
                reached.get(*topic).copied() >= acked
            })
        };
        self.until(limit, all)
            .await
            .context("what was acked did not arrive")?;
        for driver in [&mut self.reader, &mut *self.publisher.lock().await] {
            driver.send_command(&json!({"do": "close"})).await?;
            ensure!(
                driver.end(Duration::from_secs(10)).await,
                "a driver did not end after `close`"
            );
        }
        Ok(())
    }
}

impl Observed {
    /// Records a line of a driver's output.
    fn on_driver_line(&self, events: &EventLog, by: &str, line: &Value) -> Result<()> {
        let text = |member: &str| line[member].as_str().unwrap_or_default().to_owned();
        let parse_position =
            |member: &str| text(member).parse::<Position>().map_err(anyhow::Error::msg);
        let (name, topic) = (text("as"), text("topic"));
        let event = match line["saw"].as_str().unwrap_or_default() {
            "ready" => {
                let head = parse_position("head")?;
                self.ready.lock().insert(name.clone(), head);
                Event::Attached {
                    session: name.clone(),
                    topic: name,
                    answer: "latest".to_owned(),
                    from: None,
                    head: Some(head),
                }
            }
            "message" => {
                let (at, data) = (parse_position("position")?, text("data"));
                self.seen.fetch_add(1, Ordering::Relaxed);
                self.reached.lock().insert(topic.clone(), at);
                Event::Message {
                    session: name,
                    topic,
                    epoch: at.epoch,
                    offset: at.offset,
                    draft: data.split(' ').next().unwrap_or_default().to_owned(),
                    hash: hash(data.as_bytes()),
                }
            }
            "gap" => Event::Gap {
                session: name,
                topic,
                reason: text("reason"),
                trimmed_by: None,
                from: parse_position("from")?,
                to: parse_position("to")?,
                missed: line["missed"].as_u64(),
            },
            "acked" => {
                let (op, topic) = self.ended(&name)?;
                let at = parse_position("position")?;
                Event::Acked {
                    op,
                    topic: topic.to_owned(),
                    epoch: at.epoch,
                    offset: at.offset,
                    class: "durable".to_owned(),
                    reached: match text("reached").as_str() {
                        "durable" => Reached::Durable,
                        _ => Reached::None,
                    },
                    duplicate: line["duplicate"] == true,
                }
            }
            "failed" => {
                let (op, _) = self.ended(&name)?;
                match text("outcome").as_str() {
                    "unknown" => Event::Unknown {
                        op,
                        why: text("code"),
                    },
                    outcome => Event::Refused {
                        op,
                        code: text("code"),
                        outcome: outcome.to_owned(),
                    },
                }
            }
            "done" if !self.over.load(Ordering::Relaxed) => {
                return Err(anyhow!("a subscription ended"));
            }
            _ => return Ok(()),
        };
        events.record(by, event);
        Ok(())
    }

    /// Removes a draft from the pending ones because it has an outcome.
    fn ended(&self, name: &str) -> Result<(u64, &'static str)> {
        let op = name.parse()?;
        let topic = self.waiting.lock().remove(&op);
        Ok((op, topic.context("a second outcome of a draft")?))
    }
}

/// Publishes round-robin to the topics at a fixed rate while the client keeps up. Catches up after
/// delays on a busy machine.
async fn publish(
    driver: Arc<tokio::sync::Mutex<Driver>>,
    events: Arc<EventLog>,
    observed: Arc<Observed>,
    rate: u64,
    max_pending: usize,
) {
    let mut tick =
        interval(Duration::from_secs(1) / u32::try_from(rate.max(1)).unwrap_or(u32::MAX));
    tick.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for number in 1_u64.. {
        tick.tick().await;
        if observed.over.load(Ordering::Relaxed) {
            return;
        }
        if observed.waiting.lock().len() >= max_pending {
            continue;
        }
        let topic = TOPICS[usize::from(number.is_multiple_of(2))];
        let op = events.op();
        let draft = format!("d-{op}");
        let data = format!(
            "{draft} {topic} {}",
            "x".repeat(usize::try_from(number % 90).unwrap_or(0))
        );
        let event = Event::Publish {
            op,
            draft,
            topic: topic.to_owned(),
            stream: "application".to_owned(),
            key: None,
            ack: AckLevel::Committed,
            hash: hash(data.as_bytes()),
            node: "any".to_owned(),
        };
        events.record(PUBLISHER, event);
        observed.waiting.lock().insert(op, topic);
        let command = json!({"do": "publish", "as": op.to_string(), "topic": topic, "data": data});
        if let Err(why) = driver.lock().await.send_command(&command).await {
            observed.violation.lock().get_or_insert(format!("{why:#}"));
            return;
        }
    }
}
