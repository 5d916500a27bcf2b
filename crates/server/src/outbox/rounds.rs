//! The I/O of the relay's rounds: PostgreSQL on one side, and a publish stream on the other.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::fence::Fence;
use fanfare_core::grant::{Grants, Rights};
use fanfare_core::level::OUTBOUND;
use fanfare_core::message::Draft;
use fanfare_core::outbox::owner::Occasion;
use fanfare_core::outbox::{Disposal, Progress, Round, SHARD, Settlement};
use fanfare_core::receipt::Refusal;
use fanfare_edge::publish::{Published, Publisher};
use fanfare_gateway::check_json;
use fanfare_host::LogThrottle;
use fanfare_outbound::postgres::{Database, Queue};

use super::Relay;

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a round repeats the drafts that wait for a measurement, and after how long.
const MAX_REPEATS: u32 = 40;
const REPEAT_DELAY: Duration = Duration::from_millis(25);
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The rounds of one leadership.
pub(super) struct Rounds<'a> {
    relay: &'a Relay,
    database: Option<Database>,
    rejection_log: LogThrottle,
    pub(super) progress: Progress,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(relay: &'a Relay) -> Self {
        Self {
            relay,
            database: None,
            rejection_log: LogThrottle::every(REJECTION_LOG_INTERVAL),
            progress: Progress::default(),
        }
    }

    /// Runs a round, and returns the number of its rows.
    pub(super) async fn run(&mut self, fence: Fence, must_count: bool) -> Result<usize, String> {
        let relay = self.relay;
        if relay.view.borrow().level < OUTBOUND {
            return Err(format!(
                "it needs feature level {OUTBOUND}: run `fanfare cluster upgrade`"
            ));
        }
        // Any error drops the connection, because the name may now lead to another server.
        let kept = match self.database.take() {
            Some(database) => database.unless_old().await,
            None => None,
        };
        let is_new = kept.is_none();
        let mut database = match kept {
            Some(database) => database,
            None => relay.access.connect().await?,
        };
        let began = relay.clock.now();
        let is_due = must_count || self.progress.is_count_due(began);
        if is_due {
            let census = database.count().await?;
            self.progress.on_count(began, relay.clock.now(), census);
        }
        let queue = database.peek().await?;
        // In between, the tables themselves refuse a former owner.
        if is_new || is_due {
            let view = Arc::clone(&relay.view.borrow());
            relay
                .access
                .claim_on(&mut database, &view, Occasion::Routine)
                .await?;
        }
        let span = queue.as_ref().map(|queue| queue.span.clone());
        self.progress.on_queue(relay.clock.now(), span);
        let count = match queue {
            Some(Queue { key, .. }) => {
                let relayed = self.relay_rows(&mut database, fence).await;
                relayed.map_err(|why| format!("{why} (the oldest row has the key {key})"))?
            }
            None => 0,
        };
        self.database = Some(database);
        Ok(count)
    }

    async fn relay_rows(&mut self, database: &mut Database, fence: Fence) -> Result<usize, String> {
        let rows = database.take(self.progress.round_size()).await?;
        let count = rows.len();
        if count > 0 {
            let confirmed = self.relay.broker.confirmed_term(SHARD).await;
            let (round, drafts) = Round::new(fence, rows, confirmed);
            let mut settlement = round.settle(publish_until_decided(self.relay, drafts).await);
            database.settle(&mut settlement).await?;
            self.progress.on_settled(&settlement);
            self.log_rejections(&settlement);
            settlement.error.map_or(Ok(()), Err)?;
        }
        Ok(count)
    }

    /// The errors are left out, because they may quote the rows.
    fn log_rejections(&self, settlement: &Settlement) {
        let mut rows = settlement.rows.iter();
        if let Some((id, _)) = rows.find(|(_, disposal)| matches!(disposal, Disposal::Rejected(_)))
            && self.rejection_log.is_due(self.relay.clock.now())
        {
            tracing::warn!(
                key = format!("{:032x}", id.key),
                failed = self.progress.counts().failed,
                "some rows cannot be published: see `error` in the table `fanfare_outbox`"
            );
        }
    }
}

/// Publishes drafts in order, and briefly repeats those whose tenants are being measured.
async fn publish_until_decided(relay: &Relay, drafts: Vec<Draft>) -> Vec<Result<(), Refusal>> {
    let mut results = publish(&relay.publisher, drafts.clone()).await;
    for _ in 0..MAX_REPEATS {
        let undecided = Round::undecided(&results);
        if undecided.is_empty() {
            break;
        }
        relay.clock.sleep(REPEAT_DELAY).await;
        let again = Vec::from_iter(undecided.iter().map(|at| drafts[*at].clone()));
        let repeated = publish(&relay.publisher, again).await;
        for (at, result) in undecided.into_iter().zip(repeated) {
            results[at] = result;
        }
    }
    results
}

/// Publishes drafts in order. It stops at the first for which the node has no room, because each
/// of the others would wait, too.
async fn publish(publisher: &Publisher, drafts: Vec<Draft>) -> Vec<Result<(), Refusal>> {
    let rights = Rights::anonymous(Arc::new(Grants::open()));
    let stream = publisher.stream();
    let mut pending = Vec::with_capacity(drafts.len());
    stream.set_backlog(drafts.len(), None);
    for mut draft in drafts {
        // PostgreSQL accepts deeper nesting than clients can parse.
        if let Err(refusal) = check_json(&mut draft.content) {
            pending.push(Published::refused(refusal));
            continue;
        }
        match stream.reserve_next(&draft, true).await {
            Ok(room) => pending.push(stream.submit(&rights, room, draft, PUBLISH_TIMEOUT, true)),
            Err(refusal) => {
                pending.push(Published::refused(refusal));
                break;
            }
        }
    }
    let mut results = Vec::with_capacity(pending.len());
    for published in pending {
        results.push(published.await.map(drop));
    }
    results
}
