//! Sets values under names that never return, and checks that each expires once, and neither early nor
//! much too late (S4). A node that keeps expired values therefore grows, although the limit of
//! growth only reveals a leak of more than about 100 bytes for each.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{
    Client, Delivery, PatternEvent, PatternItem, PatternProgress, PatternSubscriber, StateRequest,
    SubscribeOptions,
};
use fanfare_core::state::EXPIRED_TAG;
use tokio::time::{Instant, interval};

use super::{CYCLE, STORAGE_NODES, Soak};
use crate::testbed::endpoints;

pub(super) const PATTERN: &str = "fleet.*";
const EXPIRED: &str = "expired values";
/// Enough topics to reach most shards.
const TOPICS: u64 = 32;
/// This interval makes 144,000 names in two hours, which is enough for a leak to show.
const SET_INTERVAL: Duration = Duration::from_millis(50);
/// A value is renewed when this many newer ones exist, which is at a third of its age.
const RENEW_AFTER: u64 = (CYCLE.as_millis() / SET_INTERVAL.as_millis() / 3) as u64;
/// Each change of leader may delay an expiry by ten seconds.
const MAX_DELAY: Duration = Duration::from_secs(30);
/// The state is read after each expiry whose offset is a multiple of this number, so that reads stay a
/// small part of the load.
const READ_EVERY: u64 = 20;

/// The values whose expiry has not arrived, each with the time before its latest publish.
type Living = RefCell<BTreeMap<String, Instant>>;

impl Soak {
    /// Returns only after it has recorded a problem.
    pub(super) async fn run_values(&self) {
        self.count(EXPIRED, 0);
        let client = Client::with(self.machine.clone(), endpoints(&self.cluster));
        let living = Living::default();
        let result = tokio::try_join!(
            Box::pin(set_values(&client, &living)),
            Box::pin(self.follow_expiries(&client, &living)),
        );
        if let Err(why) = result {
            self.problem(format!("{EXPIRED}: {why:#}"));
        }
    }

    async fn follow_expiries(&self, client: &Client, living: &Living) -> Result<()> {
        let mut subscriber = PatternSubscriber::new(
            self.machine.clone(),
            self.cluster.nodes[STORAGE_NODES].node.endpoints("http"),
            PATTERN.parse()?,
            PatternProgress::default(),
            SubscribeOptions::new(Vec::new()),
        );
        loop {
            let message = match Box::pin(subscriber.next()).await? {
                PatternEvent::Item(PatternItem::Message(message)) => message,
                PatternEvent::Item(gap) => bail!("{gap}"),
                _ => continue,
            };
            let Some(name) = message.content.meta.unset() else {
                continue;
            };
            let is_tagged = message.content.meta.tags.get(EXPIRED_TAG).is_some();
            ensure!(is_tagged, "{name} was removed without {EXPIRED_TAG}");
            let set_at = living.borrow_mut().remove(name.as_str());
            let age = set_at
                .with_context(|| format!("{name} expired twice"))?
                .elapsed();
            ensure!(age >= CYCLE, "{name} expired after {age:?}");
            self.count(EXPIRED, 1);
            if message.position.offset.0.is_multiple_of(READ_EVERY) {
                Box::pin(check_state(client, &message, living)).await?;
            }
        }
    }
}

/// Sets a new value in each interval, and renews every third one once.
async fn set_values(client: &Client, living: &Living) -> Result<()> {
    let mut tick = interval(SET_INTERVAL);
    for newest in 0_u64.. {
        tick.tick().await;
        // If the load has fallen behind, a renewal could cross the value's expiry.
        let is_young = |number: &u64| {
            let set_at = living.borrow().get(&name_of(*number)).copied();
            set_at.is_some_and(|set_at| set_at.elapsed() < CYCLE / 2)
        };
        let renewed = newest.checked_sub(RENEW_AFTER);
        let renewed = renewed.filter(|number| number % 3 == 0 && is_young(number));
        for number in renewed.into_iter().chain([newest]) {
            let name = name_of(number);
            living.borrow_mut().insert(name.clone(), Instant::now());
            let publish = client.publish(format!("fleet.{}", number % TOPICS), "here");
            publish.set(name).await?;
        }
        let living = living.borrow();
        if let Some((name, set_at)) = living.iter().min_by_key(|(_, set_at)| **set_at) {
            let age = set_at.elapsed();
            ensure!(age < CYCLE + MAX_DELAY, "{name} has lasted for {age:?}");
        }
    }
    Ok(())
}

fn name_of(number: u64) -> String {
    format!("van-{number}")
}

/// Fails if the topic of an expiry still has a value whose expiry has arrived.
async fn check_state(client: &Client, expiry: &Delivery, living: &Living) -> Result<()> {
    let mut request = StateRequest::new(expiry.topic.clone());
    request.min_position = Some(expiry.position);
    for value in client.read_state(&request).await?.values {
        let name = value.content.meta.set().context("a value has no name")?;
        let is_living = living.borrow().contains_key(name.as_str());
        ensure!(is_living, "{name} is in the state after its expiry");
    }
    Ok(())
}
