//! Repeatedly disconnects a client from three real nodes under load. What its application observed
//! is checked as if it were one uninterrupted session.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::RunSettings;
use fanfare_host::RealClock;
use fanfare_tests::load::clients::record_replicas;
use fanfare_tests::load::print_progress;
use fanfare_tests::process::Processes;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_workload::{EventLog, save, verify};
use rand::RngExt as _;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::plan::Plan;
use super::relay::{ConnectionPolicy, Fault, Relay};
use super::witness::{TOPICS, Witness};

/// The time allowed for recovery after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time allowed for a client to reconnect without `retry`, which includes its backoff.
const UNAIDED_RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval at which `retry` is called while waiting.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The number of messages delivered between two disconnects.
const MESSAGES_BETWEEN_CUTS: u64 = 10;

/// Disconnects the client `reconnects` times. Returns true if its application was unaffected.
pub async fn torture(plan: &Plan, reconnects: u64) -> Result<bool> {
    let scratch = tempfile::tempdir()?;
    let dir = plan.keep.as_deref().unwrap_or(scratch.path());
    std::fs::create_dir_all(dir)
        .with_context(|| format!("cannot create the directory {}", dir.display()))?;
    print_progress("starting three nodes");
    let mut cluster = Processes::start(3, dir, 4).await?;
    // Retain enough that nothing is trimmed while a client is disconnected.
    let (address, class) = (&cluster.nodes[0].node.grpc, pb::Class::Unspecified);
    grpc::retain(address, "torture.*", class, 100_000, 64 << 20).await?;
    let edges: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| node.node.edge.clone())
        .collect();
    let relay = Relay::open(&edges).await?;
    let events = EventLog::new(Arc::new(RealClock::new()));
    let mut witness = Witness::start(plan, relay.urls(), &events).await?;
    let began = Instant::now();
    let time = plan
        .minutes
        .map(|minutes| Duration::from_secs(minutes * 60));
    let mut cuts = 0;
    for number in 1..=reconnects {
        if time.is_some_and(|time| began.elapsed() >= time) {
            break;
        }
        let fault = inject_round_fault(&relay, number).await;
        witness.fault(&fault);
        if number % 100 == 50 {
            kill(&mut cluster, &witness).await?;
        }
        // One time in 200, the client must reconnect without `retry`. A basic one has no such call.
        let unaided = plan.basic || number % 200 == 199;
        let before = witness.seen();
        let limit = if unaided {
            UNAIDED_RECOVERY_TIMEOUT
        } else {
            RECOVERY_TIMEOUT
        };
        let resumed = witness.until(limit, |witness| {
            witness.seen() >= before + MESSAGES_BETWEEN_CUTS
        });
        // Keep calling `retry`: a client that has not noticed the disconnect yet ignores the call
        // and backs off afterwards.
        let retrying = async {
            if unaided {
                return std::future::pending().await;
            }
            loop {
                witness.retry().await?;
                sleep(RETRY_INTERVAL).await;
            }
        };
        let back = tokio::select! {
            back = resumed => back,
            failed = retrying => failed,
        };
        back.with_context(|| format!("after cut {number} ({fault}) the messages did not go on"))?;
        cuts = number;
        if number % 10 == 0 || number == reconnects {
            let (acks, messages) = (events.acks(), events.messages());
            let time = began.elapsed().as_secs();
            print_progress(format!(
                "{number:>5}/{reconnects} cuts   {acks} acks   {messages} messages   {time} s"
            ));
        }
    }
    let acks = events.acks();
    let time = began.elapsed().as_secs().max(1);
    print_progress(format!(
        "{cuts} cuts in {time} s, {} messages a second",
        acks / time
    ));
    witness.finish(RECOVERY_TIMEOUT).await?;
    verify_run(&cluster, &events, dir).await
}

/// Injects the fault for this round, waits for it to end, and returns its name.
async fn inject_round_fault(relay: &Relay, number: u64) -> String {
    let after = rand::rng().random_range(0..400);
    let cut = Fault::Cut { after };
    let some_time = Duration::from_millis(rand::rng().random_range(50..800));
    let blocked = ["/v1/ws", "/v1/sse", "/v1/poll"];
    let (fault, connection_policy) = match number % 6 {
        0 => (cut, ConnectionPolicy::BadGateway),
        1 | 4 => (cut, ConnectionPolicy::Forward),
        2 => (Fault::Swallow(some_time), ConnectionPolicy::Forward),
        3 => (Fault::Delay(some_time), ConnectionPolicy::Forward),
        _ => {
            let turn = usize::try_from(number / 6).unwrap_or(0) % blocked.len();
            (cut, ConnectionPolicy::Blocked(blocked[turn]))
        }
    };
    relay.set_connection_policy(connection_policy);
    relay.inject_fault(fault);
    // Wait for the duration of the fault. A delay is followed by a reset.
    sleep(some_time).await;
    if matches!(fault, Fault::Delay(_)) {
        relay.inject_fault(cut);
    }
    relay.set_connection_policy(ConnectionPolicy::Forward);
    format!("{fault:?}, {connection_policy:?}")
}

/// Kills a node and starts it again.
async fn kill(cluster: &mut Processes, witness: &Witness) -> Result<()> {
    let which = rand::rng().random_range(0..cluster.nodes.len());
    let node = &mut cluster.nodes[which];
    witness.fault(&format!("kill {}", node.name));
    node.kill()?;
    node.start_ready().await
}

/// Compares what the nodes hold with what the application saw.
async fn verify_run(cluster: &Processes, events: &EventLog, dir: &Path) -> Result<bool> {
    cluster.ready().await?;
    let topics = TOPICS.map(str::to_owned);
    let replicas = record_replicas(events, &cluster.nodes[0].node, &topics).await?;
    let run = RunSettings {
        // The run has already waited for every acked message.
        heal_ms: 0,
        dedup_ms: None,
        ..RunSettings::with_replicas(replicas)
    };
    let lines = events.take();
    save(dir, &lines, &run)?;
    let report = verify(&lines, run);
    let clean = report.is_clean() && report.gaps == 0;
    let word = if clean { "passed" } else { "FAILED" };
    writeln!(std::io::stdout(), "{report}{word}: {} gaps", report.gaps)?;
    Ok(clean)
}

/// The driver's `connect`.
pub(super) fn connect(urls: &[String]) -> serde_json::Value {
    json!({"do": "connect", "urls": urls})
}
