//! A scenario in which publishers offer more than the disks can store.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::code::Code;
use fanfare_core::message::{ContentType, Draft};
use fanfare_core::name::TopicName;
use fanfare_host::Tasks;
use fanfare_rpc::client::{ClientSettings, PublicClient};
use fanfare_rpc::public::StreamDraft;
use fanfare_rpc::received::CallError;
use fanfare_sim::client::connector;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story;
use fanfare_sim::world::{World, endpoint};
use futures_util::future::try_join_all;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval};

use crate::{secs, terms};

/// The streams have room for far more messages than can be stored before they time out.
const STREAMS: u32 = 16;
const LASTS: Duration = secs(12);
/// Acks are counted from this time on, when the queue has filled.
const WARM_UP: Duration = secs(4);

/// The results of one publisher's messages.
#[derive(Default)]
struct Results {
    counted_acks: u32,
    refusals: BTreeMap<&'static str, u32>,
}

fn topic() -> TopicName {
    "flood".parse().expect("a topic name")
}

/// Publishes a message every `pace` without waiting for acks.
async fn publish(client: PublicClient, pace: Duration) -> Result<Results> {
    let (drafts, queued) = mpsc::channel(1);
    let mut responses = client.publish_stream(queued).await?;
    let began = Instant::now();
    let send = async move {
        let (mut timer, mut seq) = (interval(pace), 0);
        while timer.tick().await < began + LASTS {
            seq += 1;
            let draft = StreamDraft {
                seq,
                draft: Draft::new(topic(), ContentType::default(), vec![b'x'; 150]),
                within: secs(5),
                in_order: false,
            };
            drafts.send(draft).await?;
        }
        anyhow::Ok(())
    };
    let receive = async {
        let mut results = Results::default();
        while let Some((_, result)) = responses.next().await? {
            match result {
                Ok(_) => {
                    results.counted_acks += u32::from((WARM_UP..LASTS).contains(&began.elapsed()))
                }
                Err(CallError::Refused(why)) => {
                    *results.refusals.entry(why.code.as_str()).or_default() += 1
                }
                Err(other) => bail!(other),
            }
        }
        Ok(results)
    };
    Ok(tokio::try_join!(send, receive)?.1)
}

/// Offers `rate` messages a second. Returns the acks a second, and the refusals by code.
fn offer(world: &mut World, rate: u32) -> Result<(u32, BTreeMap<&'static str, u32>)> {
    let address = endpoint(&world.places[0]);
    let publishers = async move {
        let (tasks, settings) = (Tasks::default(), ClientSettings::default());
        let client = PublicClient::connect(&address, connector(), tasks, settings);
        let client = client.context("not an address")?;
        try_join_all((0..STREAMS).map(|_| publish(client.clone(), secs(1) * STREAMS / rate))).await
    };
    let (mut acks, mut refusals) = (0, BTreeMap::new());
    for results in world.ask("the publishers", 2 * LASTS, publishers)?? {
        acks += results.counted_acks;
        for (code, count) in results.refusals {
            *refusals.entry(code).or_default() += count;
        }
    }
    Ok((acks / u32::try_from((LASTS - WARM_UP).as_secs())?, refusals))
}

/// Small segments limit the size of a batch, and slow syncs the number of batches, so the cluster
/// stores a little more than `CAPACITY` messages a second.
#[test]
fn an_overloaded_cluster_keeps_its_leaders_and_its_throughput() {
    const CAPACITY: u32 = 950;
    let plan = Plan {
        shards: 1,
        users: 0,
        segment: 128 << 10,
        ..Plan::healthy(23, 3)
    };
    story(plan, |world| {
        let before = terms(world)?;
        let slow_logs = |world: &World, by| {
            world
                .places
                .iter()
                .for_each(|place| place.disk.slow_log(by))
        };
        slow_logs(world, Duration::from_millis(200));
        // The nodes learn from light traffic how long a commit takes.
        offer(world, STREAMS)?;
        let (best, refusals) = offer(world, CAPACITY)?;
        ensure!(refusals.is_empty(), "at its capacity: {refusals:?}");
        ensure!(best >= CAPACITY * 9 / 10, "{best} acks a second");
        let (acks, refusals) = offer(world, 2 * CAPACITY)?;
        ensure!(acks >= best * 9 / 10, "{acks} acks a second, from {best}");
        // A stream may be read more slowly instead of being refused.
        let only_overloaded = refusals
            .keys()
            .all(|code| *code == Code::Overloaded.as_str());
        ensure!(only_overloaded, "at twice its capacity: {refusals:?}");
        ensure!(terms(world)? == before, "a shard has lost its leader");
        slow_logs(world, Duration::ZERO);
        // The checker knows only the messages of the plan's own publishers.
        world.administer(0, async |admin| admin.delete(&topic(), None).await)
    });
}
