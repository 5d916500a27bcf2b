//! The clients that come and go: wildcards, presence, state, topics that end, tenants at their quotas,
//! and the topics of a hook. Each round has new clients and topics, and a checker of its own.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::{Event, Rule, RunSettings};
use fanfare_client::Tokens;
use fanfare_host::{Listener as _, TcpListener};
use fanfare_tests::load::clients::Clients;
use fanfare_tests::load::users::{roaming, with_slow_nodes};
use fanfare_workload::actions::ActionLoad;
use fanfare_workload::outbound::OutboundReaders;
use fanfare_workload::{
    Balancer, Environment, EventLog, PublisherOptions, Start, save, tenants, verify,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{CYCLE, STORAGE_NODES, Soak};
use crate::secured::Issuer;

/// A round outlasts the tokens that its first clients get.
const ROUND: Duration = CYCLE.saturating_mul(2);
const HOOK: &str = "backend";
const FEEDS: usize = 8;
const SUBSCRIBERS: usize = 24;
const PATTERN_READERS: usize = 3;
const PEOPLE: usize = 30;

/// Returns tokens that are not renewed. The library would resume a session unseen by the checker.
fn expiring(issuer: Issuer) -> Arc<dyn Tokens> {
    Arc::new(Issuer {
        renews: false,
        ..issuer
    })
}

fn user_tokens(subject: Option<&str>) -> Arc<dyn Tokens> {
    expiring(Issuer {
        subject: subject.map(str::to_owned),
        ..Issuer::backend(CYCLE)
    })
}

impl Soak {
    pub(super) async fn run_rounds(&self) -> Result<()> {
        let end = Instant::now() + self.length;
        let env = Environment {
            machine: self.machine.clone(),
            nodes: Balancer::new(&self.cluster.endpoints()),
            events: EventLog::new(Arc::clone(&self.machine.clock)),
            deadline: CancellationToken::new(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/hook", listener.local_addr()?);
        let mut hook = OutboundReaders::listen(env.clone(), listener, CancellationToken::new());
        self.fanfare(&format!(
            "hook create {HOOK} {url} --topic feed.> --batch 100"
        ))
        .await?;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            env.events.begin_round();
            let name = env.events.in_round("round");
            if let Err(why) =
                Box::pin(self.run_round(&env.events, &mut hook, left.min(ROUND))).await
            {
                self.problem(format!("{name}: {why:#}"));
            }
        }
        Ok(())
    }

    async fn run_round(
        &self,
        events: &Arc<EventLog>,
        hook: &mut OutboundReaders,
        length: Duration,
    ) -> Result<()> {
        let name = events.in_round("round");
        let feeds = Vec::from_iter((0..FEEDS).map(|n| format!("feed.{name}.{n}")));
        hook.follow(HOOK, &feeds, false);
        let mut clients = self.start_clients(events, &feeds, length)?;
        for _ in 0..PATTERN_READERS {
            clients.follow(&format!("feed.{name}.*"), &roaming(Start::Latest))?;
        }
        clients.stop_publishing.cancelled().await;
        let behind = Box::pin(clients.finish()).await?;
        hook.finish_round().await?;

        let mut lines = events.take();
        // A new leader may repeat what the hook has accepted in the previous round.
        lines.retain(|line| match &line.event {
            Event::Posted { topic, .. } => feeds.contains(topic),
            _ => true,
        });
        let rule = |topic: String| Rule {
            topic,
            retain_count: None,
            retain_age_ms: Some(CYCLE.as_millis() as u64),
        };
        // Scrubs and snapshots share the machine's cores with the nodes.
        let run = with_slow_nodes(RunSettings {
            rules: feeds.into_iter().map(rule).collect(),
            edge_nodes: vec![self.cluster.nodes[STORAGE_NODES].node.edge.clone()],
            ..RunSettings::default()
        });
        let report = verify(&lines, run.clone());
        self.count("checked rounds", 1);
        self.count("messages at the hook", report.readers.messages);
        self.count("presence changes", report.presence.changes);
        self.count("states", report.state.states);
        self.count("ended topics", report.ends.ended);
        if !report.is_clean() || !behind.is_empty() {
            let dir = self.dir.join(&name);
            std::fs::create_dir(&dir)?;
            save(&dir, &lines, &run)?;
            self.problem(format!(
                "{}: the checker found {:?}; behind: {behind:?}",
                dir.display(),
                report.first
            ));
        }
        Ok(())
    }

    fn start_clients(
        &self,
        events: &Arc<EventLog>,
        feeds: &[String],
        length: Duration,
    ) -> Result<Clients> {
        let nodes = self.cluster.endpoints();
        let mut clients = Clients::new(self.machine.clone(), &nodes, length, CYCLE);
        clients.env.events = Arc::clone(events);
        clients.env.machine.tokens = expiring(Issuer::backend(CYCLE));
        for own in feeds.chunks(FEEDS / nodes.len()) {
            clients.publish(own.to_vec(), PublisherOptions::default());
        }
        let (env, stop) = (clients.env.clone(), clients.stop_publishing.clone());
        let mut limited = tenants::limited(env.clone(), stop.clone());
        // Its topics stay the same, so its idempotency keys must change.
        limited.name = events.in_round(tenants::LIMITED);
        clients.publishers.spawn(limited.run());
        clients.publishers.spawn(ActionLoad::LIGHT.run(env, stop));

        clients.env.machine.tokens = user_tokens(None);
        for feed in feeds.iter().cycle().take(SUBSCRIBERS) {
            clients.subscribe(feed, &roaming(Start::Earliest))?;
        }
        let tokens_of = |member: &str| user_tokens(Some(member));
        clients.users.start_with(PEOPLE, &clients.env, tokens_of);
        Ok(clients)
    }
}
