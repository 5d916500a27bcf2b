//! The memory of an idle WebSocket subscriber: the increase in the server's resident memory,
//! divided by the number of connections.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::process::Process;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use serde_json::json;

use super::testbed::{configure_tls, mib};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Memory per connection of idle WebSocket subscribers on one node.
#[derive(Clone, Debug, clap::Args)]
pub struct IdlePlan {
    /// Subscribers, each of one of 100 topics.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Seconds to wait before memory is read.
    #[arg(long, default_value_t = 20)]
    pub seconds: u64,
    /// Connect them over TLS.
    #[arg(long)]
    pub tls: bool,
}

/// Runs the measurement and returns its report.
pub async fn idle(plan: &IdlePlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let mut node = Process::alone(dir.path())?;
    let (machine, _) = configure_tls(plan.tls, dir.path(), std::slice::from_mut(&mut node))?;
    let scheme = if plan.tls { "https://" } else { "" };
    let address = format!("{scheme}{}", node.node.edge);
    node.start_ready().await?;
    for n in 0..100 {
        http::publish(&node.node.edge, &format!("idle.{n}"), "x").await?;
    }
    let before = node.resident()?;
    let mut open = Vec::with_capacity(plan.subscribers);
    for n in 0..plan.subscribers {
        let stream = machine.connector.connect(&address).await?;
        let mut ws = Ws::over(stream, &node.node.edge, "").await?;
        ws.request(&json!({"type": "hello"}), "welcome").await?;
        let subscribe = json!({"type": "subscribe", "id": 1, "topic": format!("idle.{}", n % 100)});
        ws.request(&subscribe, "subscribed").await?;
        open.push(ws);
    }
    let all = |open: f64| open as usize == plan.subscribers;
    let sessions = wait::for_metric(&node.ops, "fanfare_sessions", TIMEOUT, all).await?;
    tokio::time::sleep(Duration::from_secs(plan.seconds)).await;
    let after = node.resident()?;
    // Deliver one message to each, because what that allocates is part of a session's memory.
    for n in 0..100 {
        http::publish(&node.node.edge, &format!("idle.{n}"), "y").await?;
    }
    for ws in &mut open {
        ensure!(ws.frame().await?["type"] == "items");
    }
    let served = node.resident()?;
    let each = |bytes: u64| (bytes.saturating_sub(before)) as f64 / 1_024.0 / sessions;
    Ok(format!(
        "{sessions} idle WebSocket subscribers{}: {:.2} KiB per connection ({:.1} MiB before, {:.1} MiB with them); {:.2} KiB after one message to each",
        if plan.tls { " over TLS" } else { "" },
        each(after),
        mib(before),
        mib(after),
        each(served),
    ))
}
