//! Many streamed responses at once, each with a reader, beside a steady load on other topics.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use fanfare_bench as bench;
use fanfare_client::{
    ContentType, Draft, Endpoints, Event, Machine, PublishOptions, Publisher, Since,
    SubscribeOptions, Subscriber, TopicName,
};
use fanfare_core::end::EndReason;
use fanfare_core::message::Action;
use fanfare_tests::wait;
use tokio::task::JoinSet;

use crate::testbed::{
    TIMEOUT, bench_plan, endpoints, ensure_descriptors, ms, put_end_rule, run_bench, start_three,
};

/// Whether concurrent responses arrive complete on three processes, and what other topics lose.
#[derive(Clone, Debug, clap::Args)]
pub struct ResponsesPlan {
    #[arg(long, default_value_t = 500)]
    pub responses: usize,
    /// Messages a second in each response. `fanfare-client/ai` joins tokens, and sends about 20.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub rate: u32,
    /// Seconds that each response lasts.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(5..=100))]
    pub seconds: u32,
    /// Publishes a second to other topics.
    #[arg(long, default_value_t = 1_000)]
    pub other_rate: u32,
}

/// Runs the measurement and returns its report. Fails if a response is incomplete.
pub async fn responses(plan: &ResponsesPlan) -> Result<String> {
    ensure_descriptors(plan.responses)?;
    let dir = tempfile::tempdir()?;
    let cluster = start_three(dir.path(), None).await?;
    put_end_rule(&cluster, Duration::from_secs(30)).await?;
    let others = || bench::Plan {
        warmup: Duration::from_secs(2),
        ..bench_plan(
            &cluster.nodes,
            plan.other_rate.into(),
            (plan.seconds - 2).into(),
        )
    };
    let alone = run_bench(others(), |_| {}).await?.published.acked;

    let topics = (0..plan.responses).map(|n| format!("run.{n}").parse());
    let topics = topics.collect::<Result<Vec<TopicName>, _>>()?;
    let machine = Machine::real();
    let (words, mut clients) = (plan.rate * plan.seconds, JoinSet::new());
    for (n, topic) in topics.iter().enumerate() {
        let options = SubscribeOptions {
            from: Since::Earliest,
            ..SubscribeOptions::new(vec![topic.clone()])
        };
        let mut nodes = endpoints(&cluster);
        nodes.edges.rotate_left((n + 1) % cluster.nodes.len());
        let subscriber = Subscriber::new(machine.clone(), nodes, options);
        clients.spawn(Box::pin(read(subscriber, words)));
    }
    let began = Instant::now();
    for n in 0..cluster.nodes.len() {
        let own = topics.iter().skip(n).step_by(cluster.nodes.len());
        let mut nodes = endpoints(&cluster);
        nodes.grpc.rotate_left(n);
        clients.spawn(Box::pin(write(nodes, own.cloned().collect(), plan.clone())));
    }
    let complete = async {
        let limit = Duration::from_secs(plan.seconds.into()) * 10 + TIMEOUT;
        let results = wait::within("the responses", limit, clients.join_all()).await?;
        results.into_iter().collect::<Result<()>>()?;
        anyhow::Ok(began.elapsed())
    };
    let (took, beside) = tokio::try_join!(complete, Box::pin(run_bench(others(), |_| {})))?;
    let beside = beside.published.acked;
    Ok(format!(
        "{} responses of {words} messages arrived complete after {took:.1?}, of {} s planned\n\
         other topics: {:.0} acks a second alone, and {:.0} beside them, which is {:.3} times as many \
         (goal: 0.98); p99 of an ack {:.1} and {:.1} ms",
        plan.responses,
        plan.seconds,
        alone.rate,
        beside.rate,
        beside.rate / alone.rate,
        ms(alone.latency.p99),
        ms(beside.latency.p99),
    ))
}

/// Writes the numbers from 0 on to each topic. The last one ends it.
async fn write(nodes: Endpoints, topics: Vec<TopicName>, plan: ResponsesPlan) -> Result<()> {
    let options = PublishOptions {
        in_flight: 1_024,
        ..PublishOptions::default()
    };
    let publisher = Publisher::start(Machine::real(), nodes, options);
    let (text, words): (ContentType, _) = (ContentType::TEXT.parse()?, plan.rate * plan.seconds);
    let mut tick = tokio::time::interval(Duration::from_secs(1) / plan.rate);
    for word in 0..words {
        tick.tick().await;
        for topic in &topics {
            let mut draft = Draft::new(topic.clone(), text.clone(), word.to_string());
            if word + 1 == words {
                draft.set_options(Action::End(EndReason::Done).into());
            }
            // `flush` reports a failure.
            drop(publisher.submit(draft).await?);
        }
    }
    Ok(publisher.flush().await?)
}

/// Fails unless the subscriber gets each number once and in order, and then the end.
async fn read(mut subscriber: Subscriber, words: u32) -> Result<()> {
    let mut next = 0_u32;
    loop {
        match subscriber.next().await? {
            Event::Message(received) => {
                let is_next = received.message.content.payload == next.to_string();
                ensure!(is_next, "expected {next}: {received:?}");
                next += 1;
            }
            Event::TopicEnded(end) => {
                let is_complete = next == words && end.end() == Some(EndReason::Done);
                ensure!(is_complete, "after {next} messages: {end:?}");
                return Ok(());
            }
            Event::Gap(gap) => bail!("{gap:?}"),
            Event::Attached(_) | Event::Resuming { .. } => {}
        }
    }
}
