//! Reads inboxes back, and compares every payload with what was published.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_tests::load::print_progress;
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb::history_client::HistoryClient;
use fanfare_tests::wire::grpc::pb::subscribe_response::Event;
use fanfare_tests::wire::grpc::pb::subscriber_client::SubscriberClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_workload::shard_of;
use futures_util::future::try_join_all;
use tonic::transport::Channel;

use super::{Inboxes, RETRY_DELAY, TIMEOUT, with_progress};

/// The number of inboxes that are read at once.
const READERS: usize = 48;
/// The number of incomplete inboxes that are named.
const MAX_NAMED: u64 = 5;

/// Reads `count` inboxes through these endpoints, in random order. Fails unless each has all its
/// messages in order, and no gap. At most `resent` messages may be there twice.
pub(super) async fn verify(
    inboxes: Inboxes,
    endpoints: &[String],
    count: u64,
    resent: u64,
) -> Result<String> {
    let channels = try_join_all(endpoints.iter().map(|address| grpc::channel(address))).await?;
    let [next, found, repeated, incomplete] = [0_u64; 4].map(Cell::new);
    let read = async |channel: &Channel| {
        while next.get() < count {
            let inbox = inboxes.shuffled(u64::MAX, next.replace(next.get() + 1));
            let items = all_items(channel, inbox).await?;
            let tally = Tally::of(inboxes, inbox, &items);
            found.set(found.get() + tally.found);
            repeated.set(repeated.get() + tally.repeated);
            if let Some(problem) = tally.problem
                && incomplete.replace(incomplete.get() + 1) < MAX_NAMED
            {
                print_progress(format!("    {}: {problem}", Inboxes::name(inbox)));
            }
        }
        anyhow::Ok(())
    };
    let began = Instant::now();
    let readers = channels.iter().cycle().take(READERS).map(&read);
    with_progress(
        ("inboxes read", count),
        || next.get(),
        try_join_all(readers),
    )
    .await?;
    let text = format!(
        "{} of {} messages in {count} inboxes were read back and verified in {:.0} s; {} inboxes \
         are incomplete; {} messages are there twice, of {resent} that were sent again",
        found.get(),
        count * inboxes.rounds,
        began.elapsed().as_secs_f64(),
        incomplete.get(),
        repeated.get(),
    );
    ensure!(incomplete.get() == 0 && repeated.get() <= resent, "{text}");
    Ok(text)
}

/// What an inbox has.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    found: u64,
    repeated: u64,
    problem: Option<String>,
}

impl Tally {
    fn of(inboxes: Inboxes, inbox: u64, items: &[pb::Item]) -> Self {
        let (mut tally, mut next_round) = (Self::default(), 0);
        for item in items {
            match round_of(inboxes, inbox, item) {
                Ok(round) if round < next_round => tally.repeated += 1,
                Ok(round) => (tally.found, next_round) = (tally.found + 1, round + 1),
                Err(error) => _ = tally.problem.get_or_insert_with(|| error.to_string()),
            }
        }
        if tally.found != inboxes.rounds && tally.problem.is_none() {
            tally.problem = Some(format!("{} messages are there in order", tally.found));
        }
        tally
    }
}

/// Returns the round of a message. Fails for a gap, and for a payload that was not sent like this.
fn round_of(inboxes: Inboxes, inbox: u64, item: &pb::Item) -> Result<u64> {
    let Some(pb::item::Item::Message(message)) = &item.item else {
        bail!("{item:?}");
    };
    let round = Inboxes::identify(&message.payload).map(|(_, round)| round);
    let round = round.filter(|round| message.payload == inboxes.payload(inbox, *round));
    round.with_context(|| format!("the payload at {:?} is wrong", message.position))
}

/// Returns a page, and repeats the request while it fails.
async fn page(channel: &Channel, request: pb::PageRequest) -> Result<pb::PageResponse> {
    let began = Instant::now();
    let mut client = HistoryClient::new(channel.clone());
    loop {
        match wait::within("a page", TIMEOUT, client.page(request.clone())).await? {
            Ok(page) => return Ok(page.into_inner()),
            Err(status) if began.elapsed() > TIMEOUT => bail!("{}: {status}", request.topic),
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

async fn all_items(channel: &Channel, inbox: u64) -> Result<Vec<pb::Item>> {
    let (mut items, mut after) = (Vec::new(), None);
    loop {
        let request = pb::PageRequest {
            topic: Inboxes::name(inbox),
            first: after.is_none(),
            after,
            limit: 1_000,
            ..pb::PageRequest::default()
        };
        let page = page(channel, request).await?;
        items.extend(page.items);
        if !page.more {
            return Ok(items);
        }
        after = page.next;
    }
}

/// Waits until the leader of every shard has served a read. The topics do not exist, so that no
/// message enters a cache.
pub(super) async fn until_all_shards_serve(address: &str, shards: u32) -> Result<()> {
    let channel = grpc::channel(address).await?;
    let reads = (0..shards).map(|shard| {
        let is_in_shard = |name: &String| shard_of(name, shards) == shard;
        let mut names = (0..u64::MAX).map(|n| format!("probe.{n}"));
        let request = pb::PageRequest {
            topic: names.find(is_in_shard).unwrap_or_default(),
            ..pb::PageRequest::default()
        };
        page(&channel, request)
    });
    try_join_all(reads).await.map(drop)
}

/// Subscribes to the last `count` messages of an inbox, and returns the time until all are there.
pub(super) async fn resume(
    inboxes: Inboxes,
    channel: &Channel,
    inbox: u64,
    count: u32,
) -> Result<Duration> {
    let request = pb::SubscribeRequest {
        topics: vec![pb::Start {
            topic: Inboxes::name(inbox),
            at: Some(pb::start::At::Last(count)),
            ..pb::Start::default()
        }],
        ..pb::SubscribeRequest::default()
    };
    let mut client = SubscriberClient::new(channel.clone());
    let began = Instant::now();
    let mut events = client.subscribe(request).await?.into_inner();
    let mut items = Vec::new();
    while items.len() < count as usize {
        match events.message().await?.and_then(|response| response.event) {
            Some(Event::Items(more)) => items.extend(more.items),
            Some(Event::Subscribed(_)) => {}
            other => bail!("inbox {inbox} has {} messages, then {other:?}", items.len()),
        }
    }
    let took = began.elapsed();
    for item in &items {
        round_of(inboxes, inbox, item)?;
    }
    Ok(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INBOXES: Inboxes = Inboxes {
        count: 100,
        rounds: 3,
        payload: 64,
    };

    fn tally(messages: &[(u64, u64)]) -> (u64, u64, bool) {
        let item = |&(inbox, round): &(u64, u64)| pb::Item {
            item: Some(pb::item::Item::Message(pb::Message {
                payload: INBOXES.payload(inbox, round).into(),
                ..pb::Message::default()
            })),
        };
        let tally = Tally::of(INBOXES, 7, &messages.iter().map(item).collect::<Vec<_>>());
        (tally.found, tally.repeated, tally.problem.is_some())
    }

    #[test]
    fn missing_reordered_and_foreign_messages_are_problems() {
        assert_eq!(tally(&[(7, 0), (7, 1), (7, 2)]), (3, 0, false));
        assert_eq!(tally(&[(7, 0), (7, 1), (7, 1), (7, 2)]), (3, 1, false));
        assert_eq!(tally(&[(7, 0), (7, 2)]), (2, 0, true));
        assert_eq!(tally(&[(7, 0), (7, 2), (7, 1)]), (2, 1, true));
        assert_eq!(tally(&[(7, 0), (8, 1), (7, 1), (7, 2)]), (3, 0, true));
    }
}
