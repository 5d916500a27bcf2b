//! One scenario over one transport: passes commands, lines and tokens between the driver, the nodes and the checker.

mod steps;
mod tokens;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Position;
use fanfare_tests::wait;
use serde_json::{Value, json};
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::backend::Backend;
use super::issuer::Issuer;
use super::journal::Journal;
use super::lines;
use super::names::{CHANGING, FORBIDDEN, HOME, Names};
use super::payload::{Form, Message};
use super::scenario::{Scenario, Step};
use crate::application::{Checker, Event, Report, Stored, Timeouts, Topic, Totals};
use crate::driver::Driver;
use crate::relay::{ConnectionPolicy, Relay};

/// The time allowed for recovery: 60 s to resolve an unknown outcome, 30 s of backoff, and a
/// margin.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(100);
const TICK: Duration = Duration::from_millis(200);
/// The application's server publishes at this interval.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(900);
/// An application that calls `retry` does so at this interval while it waits.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// What a run needs besides its scenario.
pub(super) struct RunContext<'a> {
    pub(super) driver: &'a str,
    pub(super) over: &'a str,
    pub(super) slack: Duration,
    pub(super) backend: &'a Arc<Backend>,
    /// The relay to the nodes' HTTP ports, followed by their gRPC ports.
    pub(super) relay: &'a Relay,
}

/// How a run went.
pub(super) struct Finished {
    pub(super) report: Report,
    /// Why it stopped early, if no verdict says so.
    pub(super) error: Option<anyhow::Error>,
    pub(super) journal: Journal,
    /// The last lines of the driver's standard error.
    pub(super) errors: String,
}

/// The result of something that runs in the background.
enum Completed {
    Published(Vec<(Message, Position)>),
    Revoked,
    /// The token for call number `call` is ready.
    Token {
        call: u64,
        token: Option<String>,
        user: Option<String>,
    },
    /// An attempt to kill a node has ended. The flag is true if the node was killed.
    Killed(bool),
}

struct Run<'a> {
    context: &'a RunContext<'a>,
    scenario: &'a Scenario,
    names: &'a Names,
    began: Instant,
    driver: Driver,
    lines: mpsc::UnboundedReceiver<Value>,
    notes: broadcast::Receiver<String>,
    /// Commands that the driver receives together.
    commands: Vec<Value>,
    tasks: JoinSet<Result<Completed>>,
    checker: Checker,
    issuer: Issuer,
    journal: Journal,
    totals: Totals,
    /// The driver has made its client.
    started: bool,
    /// When the application's server publishes next, if it still does.
    next_publish_at: Option<Instant>,
    publishing: bool,
    /// When the client last made progress on its backlog. This extends the timeout on a busy
    /// machine.
    last_progress_at: Instant,
    /// Calls of the token function wait here during a revocation, which may have to be repeated.
    deferred_token_calls: Option<Vec<Value>>,
    /// The user of the last token that the client received.
    token_user: Option<String>,
    /// The newest position of each topic that the application's server has published to.
    heads: BTreeMap<String, Position>,
    subscribed: BTreeMap<String, Topic>,
    written: BTreeMap<String, Topic>,
    last_id: u64,
}

/// Runs a scenario until its end or its first verdict.
pub(super) async fn run(
    context: &RunContext<'_>,
    scenario: &Scenario,
    names: &Names,
) -> Result<Finished> {
    let (sender, lines) = mpsc::unbounded_channel();
    let mut run = Run {
        context,
        scenario,
        names,
        began: Instant::now(),
        driver: Driver::start(context.driver, sender)?,
        lines,
        notes: context.backend.notes.subscribe(),
        commands: Vec::new(),
        tasks: JoinSet::new(),
        checker: Checker::new(Timeouts {
            call_timeout: scenario.call_timeout,
            slack: context.slack,
        }),
        issuer: Issuer::new(names.clone(), scenario.policy, scenario.user.clone()),
        journal: Journal::default(),
        totals: Totals::default(),
        started: false,
        next_publish_at: None,
        publishing: false,
        last_progress_at: Instant::now(),
        deferred_token_calls: None,
        token_user: None,
        heads: BTreeMap::new(),
        subscribed: BTreeMap::new(),
        written: BTreeMap::new(),
        last_id: 0,
    };
    let played = run.play().await;
    // The other runs need the node that this one may have killed.
    run.tasks.detach_all();
    let (mut report, error) = match played {
        Ok(stored) => (run.checker.finish(&stored), None),
        Err(error) => {
            if error.is::<Stuck>() {
                run.record_event(Event::Over);
            }
            let report = run.checker.report().clone();
            let error = report.violations.is_empty().then_some(error);
            (report, error)
        }
    };
    report.totals.add(&run.totals);
    Ok(Finished {
        report,
        error,
        journal: run.journal,
        errors: run.driver.errors(),
    })
}

#[derive(Debug, thiserror::Error)]
#[error("waited {RECOVERY_TIMEOUT:?} for {0}")]
struct Stuck(&'static str);

impl Run<'_> {
    /// Plays all phases, and returns what the nodes have stored of the client's messages.
    async fn play(&mut self) -> Result<Vec<Stored>> {
        let scenario = self.scenario;
        self.connect().await?;
        self.next_publish_at = Some(Instant::now());
        self.perform(&scenario.steps).await?;
        self.next_publish_at = None;
        self.recover().await?;
        // The final steps replace the user, so they are skipped if there is none.
        if !scenario.ending.is_empty() && self.issuer.user().is_some() {
            self.perform(&scenario.ending).await?;
            let ended = |run: &Self| run.checker.must_end() && run.is_caught_up();
            self.until("the end of the client", ended).await?;
        }
        self.close().await?;
        let written: Vec<Topic> = self.written.values().cloned().collect();
        self.publish(written.clone(), 10);
        self.complete_tasks().await?;
        let mut stored = Vec::new();
        for Topic { name, .. } in &written {
            stored.extend(self.context.backend.read(name, self.heads[name]).await?);
        }
        Ok(stored)
    }

    /// Publishes some history to the topics, and makes the driver create its client.
    async fn connect(&mut self) -> Result<()> {
        let Scenario {
            call_timeout,
            policy,
            limits,
            user,
            retries,
            ..
        } = self.scenario;
        self.note(&format!(
            "{policy:?}, {limits:?}, retries: {retries}, user: {user:?}"
        ));
        self.record_event(Event::User(user.clone()));
        self.record_event(Event::Rights(self.issuer.rights()));
        self.context
            .relay
            .set_connection_policy(ConnectionPolicy::Forward);
        self.context.relay.set_limits(*limits);
        let (edges, grpc) = self
            .context
            .relay
            .urls()
            .split_at(self.context.backend.nodes.len());
        let mut connect = json!({
            "do": "connect", "urls": edges, "transports": [self.context.over],
            "patience": call_timeout.as_millis(), "ask": true,
        });
        if self.context.over == "grpc" {
            connect["grpc"] = json!(grpc);
        }
        self.queue_command(connect);
        let topics_once_each = self.busy_topics();
        self.publish(std::iter::repeat_n(topics_once_each, 3).flatten(), 600);
        self.until("the driver to start", |run| run.started && !run.publishing)
            .await
    }

    fn busy_topics(&self) -> Vec<Topic> {
        let rooms = CHANGING.into_iter().chain([HOME, FORBIDDEN]);
        let others = [
            self.names.public(),
            self.names.trimmed(),
            self.names.trimmed(),
        ];
        rooms
            .map(|room| self.names.chat(room))
            .chain(others)
            .collect()
    }

    /// Executes each step at its scheduled time. A step that has to wait delays the later ones.
    async fn perform(&mut self, steps: &[(u64, Step)]) -> Result<()> {
        let mut previous = 0;
        for (at, step) in steps {
            self.run_for(Duration::from_millis(at - previous)).await?;
            self.step(step).await?;
            previous = *at;
        }
        Ok(())
    }

    /// Ends all faults. Then the client must serve every subscription, and be able to publish and to fetch a token.
    async fn recover(&mut self) -> Result<()> {
        self.note("the faults are over");
        self.issuer.set_fault(None, self.began.elapsed());
        self.until("the client to recover", Self::is_caught_up)
            .await?;
        let subscribed: Vec<Topic> = self.subscribed.values().cloned().collect();
        self.publish(subscribed, 10);
        self.until("the last messages", Self::is_caught_up).await?;
        // The other handlers have finished despite the blocked ones. Unblock those, and let them
        // catch up.
        self.record_event(Event::Release);
        self.queue_command(json!({"do": "release"}));
        // Another run may have killed a node, so one failure proves nothing.
        let began = Instant::now();
        loop {
            let message = self.message('p', self.names.public(), 10);
            let calls = [self.publish_one(&message), self.refresh()];
            self.until("the last calls", Self::is_caught_up).await?;
            if calls.iter().all(|name| self.checker.succeeded(name)) {
                return Ok(());
            }
            ensure!(
                began.elapsed() < RECOVERY_TIMEOUT,
                "{calls:?} still fail without a fault"
            );
            self.run_for(Duration::from_secs(1)).await?;
        }
    }

    fn is_caught_up(&self) -> bool {
        !self.publishing && self.checker.waiting().is_empty()
    }

    /// Closes the client. What it prints from here on is not part of the scenario.
    async fn close(&mut self) -> Result<()> {
        self.record_event(Event::Over);
        self.queue_command(json!({"do": "close"}));
        self.flush().await?;
        ensure!(
            self.driver.end(RECOVERY_TIMEOUT).await,
            "the driver did not end after `close`"
        );
        Ok(())
    }

    /// Handles events for this long.
    async fn run_for(&mut self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.poll_once(end).await?;
        }
        Ok(())
    }

    /// Handles events until a condition holds.
    async fn until(&mut self, what: &'static str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let began = Instant::now();
        let mut retried = began;
        while !holds(self) {
            let since = began.max(self.last_progress_at);
            ensure!(since.elapsed() < RECOVERY_TIMEOUT, Stuck(what));
            if self.scenario.retries && retried.elapsed() > RETRY_INTERVAL {
                retried = Instant::now();
                self.queue_command(json!({"do": "retry"}));
            }
            self.run_for(TICK).await?;
        }
        Ok(())
    }

    /// Sends the queued commands, then handles one event. Waits no later than `deadline`.
    async fn poll_once(&mut self, deadline: Instant) -> Result<()> {
        self.flush().await?;
        if !self.publishing
            && self
                .next_publish_at
                .is_some_and(|next| next <= Instant::now())
        {
            self.next_publish_at = Some(Instant::now() + PUBLISH_INTERVAL);
            let mut topics = self.busy_topics();
            topics.retain(|topic| self.subscribed.values().any(|other| other == topic));
            self.publish(topics, 40);
        }
        tokio::select! { biased;
            line = self.lines.recv() => self.on_driver_line(&line.context("the driver has ended")?)?,
            Some(completed) = self.tasks.join_next() => self.complete(completed??)?,
            Ok(note) = self.notes.recv() => self.note(&note),
            () = sleep_until(deadline.min(Instant::now() + TICK)) => self.record_event(Event::Tick),
        }
        ensure!(
            self.checker.report().violations.is_empty(),
            "a verdict was given"
        );
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        if self.commands.is_empty() {
            return Ok(());
        }
        let commands = std::mem::take(&mut self.commands);
        wait::within(
            "writing to the driver",
            RECOVERY_TIMEOUT,
            self.driver.send_all(&commands),
        )
        .await?
    }

    fn on_driver_line(&mut self, line: &Value) -> Result<()> {
        self.journal.line(self.began.elapsed(), '<', line);
        self.started |= line["saw"] == "started";
        if self.next_publish_at.is_none() && (line["saw"] == "message" || line["code"].is_string())
        {
            self.last_progress_at = Instant::now();
        }
        if line["saw"] == "token" {
            return self.respond(line);
        }
        if let Some(event) =
            lines::event(line).with_context(|| format!("the driver printed {line}"))?
        {
            self.record_event(event);
        }
        Ok(())
    }

    /// Publishes a message to each of these topics, as the application's server.
    fn publish(&mut self, topics: impl IntoIterator<Item = Topic>, size: usize) {
        let messages: Vec<Message> = topics
            .into_iter()
            .map(|topic| self.message('b', topic, size))
            .collect();
        if messages.is_empty() {
            return;
        }
        let mut batch = Vec::new();
        for message in &messages {
            let (draft, mut line) = message.make();
            line["key"] = json!(message.id);
            batch.push(line);
            self.record_event(Event::Sent(draft));
        }
        self.publishing = true;
        let backend = Arc::clone(self.context.backend);
        self.tasks.spawn(async move {
            let positions = backend.publish(&batch).await?;
            Ok(Completed::Published(
                messages.into_iter().zip(positions).collect(),
            ))
        });
    }

    async fn complete_tasks(&mut self) -> Result<()> {
        while let Some(completed) = self.tasks.join_next().await {
            self.complete(completed??)?;
        }
        Ok(())
    }

    fn complete(&mut self, completed: Completed) -> Result<()> {
        match completed {
            Completed::Published(placed) => {
                self.publishing = false;
                for (Message { id, topic, .. }, position) in placed {
                    let line =
                        json!({"id": id, "topic": topic.name, "position": position.to_string()});
                    self.journal.line(self.began.elapsed(), '+', &line);
                    let head = self.heads.entry(topic.name).or_insert(position);
                    *head = position.max(*head);
                    self.record_event(Event::Placed {
                        id,
                        offset: position.offset,
                    });
                }
            }
            Completed::Revoked => {
                self.note("the user's tokens are revoked");
                self.record_event(Event::Revoked);
                self.issuer.revoked(self.began.elapsed());
                for call in self.deferred_token_calls.take().unwrap_or_default() {
                    self.respond(&call)?;
                }
            }
            Completed::Token { call, token, user } => self.return_token(call, token, user),
            Completed::Killed(true) => self.totals.count("nodes killed"),
            Completed::Killed(false) => {}
        }
        Ok(())
    }

    fn message(&mut self, prefix: char, topic: Topic, size: usize) -> Message {
        Message {
            id: self.next_id(prefix),
            topic,
            form: Form::Text,
            size,
        }
    }

    fn next_id(&mut self, prefix: char) -> String {
        self.last_id += 1;
        format!("{prefix}{}", self.last_id)
    }

    fn queue_command(&mut self, command: Value) {
        self.journal.line(self.began.elapsed(), '>', &command);
        self.commands.push(command);
    }

    fn note(&mut self, text: &str) {
        self.journal.note(self.began.elapsed(), text);
    }

    fn record_event(&mut self, event: Event) {
        self.checker.see(self.began.elapsed(), event);
    }
}
