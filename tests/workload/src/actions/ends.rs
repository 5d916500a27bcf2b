//! Clients of topics that end. Writers finish, fail, die, or pause until about the deadline, and other
//! clients stop them. One reader follows each topic, and another comes after its end. Half of the
//! messages set a value, and the final values are read after the end (S3).

use std::time::Duration;

use anyhow::Result;
use fanfare_checker::Event;
use fanfare_client::{PatternRules, Position, Since, TopicName};
use fanfare_core::end::EndReason;
use fanfare_core::message::Action;
use fanfare_core::rule::{EndAfter, StateRule};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, try_join_all, try_join3};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::caller::Caller;
use super::session::{Item, Session};
use super::{ENDS_PREFIX, state};
use crate::Environment;

const END_AFTER: Duration = Duration::from_secs(2);
/// The length of a long session. The checker needs that much silence to report a missing end.
const PATIENCE: Duration = Duration::from_secs(20);

/// What happens to the writer of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Finishes,
    Fails,
    /// Another client ends the topic as `stopped`, unless the writer finishes first.
    IsStopped,
    Dies,
    /// Each message races with the deadline of the previous one.
    Hesitates,
}

const FATES: [Fate; 6] = [
    Fate::Finishes,
    Fate::Fails,
    Fate::IsStopped,
    Fate::IsStopped,
    Fate::Dies,
    Fate::Hesitates,
];

pub(super) fn rules() -> PatternRules {
    let mut rules = PatternRules::default();
    rules.end_after = Some(EndAfter::Delay(END_AFTER));
    rules.state = Some(StateRule::Shared);
    rules
}

pub(super) fn run(
    writers: usize,
    env: Environment,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<()>> {
    let all = (0..writers).map(|n| one_after_another(n, env.clone(), stop.clone()).boxed());
    let all = Vec::from_iter(all);
    Box::pin(async move {
        let (prefix, after_ms) = (ENDS_PREFIX.to_owned(), END_AFTER.as_millis() as u64);
        let rule = Event::EndRule { prefix, after_ms };
        env.events.record("run", rule);
        try_join_all(all).await.map(drop)
    })
}

/// Runs the clients of the `n`-th writer.
async fn one_after_another(n: usize, env: Environment, stop: CancellationToken) -> Result<()> {
    let mut writer = Caller::new("writer", n, &env);
    // These two begin on other nodes.
    let mut stopper = Caller::new("stopper", n + 1, &env);
    let mut reader = Caller::new("reader", n + 2, &env);
    let mut ended: Vec<(TopicName, Position)> = Vec::new();
    while !stop.is_cancelled() {
        let topic: TopicName = format!("{ENDS_PREFIX}{}", env.events.op()).parse()?;
        let fate = FATES[writer.below(FATES.len() as u64) as usize];
        let all = try_join3(
            write(&mut writer, &topic, fate, &stop),
            press_stop(&mut stopper, &topic, fate),
            read(&mut reader, &topic, Since::Earliest, &stop),
        );
        let ((), (), Some(last)) = all.await? else {
            break;
        };
        if stopper.below(4) == 0 {
            stopper.trim(&topic, last).await?;
        }
        ended.push((topic, last));
        // The end of an old topic has been through restarts, and is in files.
        let (old, last) = &ended[reader.below(ended.len() as u64) as usize];
        let from = match reader.below(4) {
            0 => Since::Latest,
            1 => Since::Earliest,
            2 => Since::After(Position::new(last.epoch.0, 0)),
            _ => Since::After(*last),
        };
        read(&mut reader, old, from, &stop).await?;
        if writer.below(4) == 0 {
            write_one(&mut writer, old).await?;
        }
        Box::pin(state::record(&mut reader, old)).await?;
        sleep(writer.millis_below(1_000)).await;
    }
    Ok(())
}

async fn write(
    writer: &mut Caller,
    topic: &TopicName,
    fate: Fate,
    stop: &CancellationToken,
) -> Result<()> {
    let words = 1 + writer.below(4);
    for _ in 0..words {
        let sent = Instant::now();
        if write_one(writer, topic).await?.is_none() {
            return Ok(());
        }
        let pause = if fate == Fate::Hesitates && !stop.is_cancelled() {
            END_AFTER - Duration::from_millis(400) + writer.millis_below(1_000)
        } else {
            writer.millis_below(300)
        };
        sleep_until(sent + pause).await;
    }
    let reason = match fate {
        Fate::Finishes | Fate::IsStopped | Fate::Hesitates => EndReason::Done,
        Fate::Fails => EndReason::Failed,
        Fate::Dies => return Ok(()),
    };
    let end = Some(Action::End(reason));
    writer.publish(topic, end, None).await.map(drop)
}

async fn write_one(writer: &mut Caller, topic: &TopicName) -> Result<Option<Position>> {
    let name = format!("value.{}", writer.below(2)).parse()?;
    let action = (writer.below(2) == 0).then_some(Action::Set(name));
    writer.publish(topic, action, None).await
}

async fn press_stop(stopper: &mut Caller, topic: &TopicName, fate: Fate) -> Result<()> {
    if fate == Fate::IsStopped {
        sleep(stopper.millis_below(400)).await;
        let end = Some(Action::End(EndReason::Stopped));
        stopper.publish(topic, end, None).await?;
    }
    Ok(())
}

/// Reads a topic until its end, and returns the last position. After the load has stopped, it gives up
/// and returns `None` if a whole long session gets nothing, which the checker then reports.
async fn read(
    reader: &mut Caller,
    topic: &TopicName,
    mut from: Since,
    stop: &CancellationToken,
) -> Result<Option<Position>> {
    let sub = reader.unique_name();
    loop {
        let was_stopped = stop.is_cancelled();
        let lasts = if was_stopped || reader.below(2) == 0 {
            PATIENCE
        } else {
            reader.millis_below(3_000)
        };
        let mut session = Session::open(reader, &sub, topic, from, lasts)?;
        let mut got_nothing = false;
        while let Some(item) = session.next().await {
            match item {
                Item::End => return Ok(session.at),
                Item::Attached => got_nothing = true,
                Item::Message(_) | Item::Gap => got_nothing = false,
            }
        }
        if was_stopped && got_nothing && session.has_expired() {
            return Ok(None);
        }
        from = session.at.map_or(from, Since::After);
        drop(session);
        let why = format!("{topic} has not ended after {from}");
        reader.switch_node(why).await?;
    }
}
