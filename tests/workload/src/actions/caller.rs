//! A client that makes one request at a time, and repeats it on the next node until it has an outcome.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use fanfare_checker::{self as checker, AckLevel, Event, Removal, hash};
use fanfare_client::{Position, TopicName};
use fanfare_core::end::EndReason;
use fanfare_core::message::Action;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic_types::StatusExt as _;

use super::{CLIENT_PREFIX, draft_name};
use crate::grpc::pb::publisher_client::PublisherClient;
use crate::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::grpc::{self, pb};
use crate::publisher::{CONNECT_TIMEOUT, RETRY_DELAY, acked};
use crate::wire::credential::authorized;
use crate::{Environment, Node, checker_position};

/// How long a node may take to respond. It gives up by itself after 5 s.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) struct Caller {
    pub(super) name: String,
    pub(super) env: Environment,
    /// The index of the current node.
    turn: usize,
    channel: Option<Channel>,
}

/// How the attempts of one draft have ended.
enum Outcome {
    Stored(Position),
    /// The topic has ended, or the value is not the expected one.
    Refused,
    /// Its key is too old for another attempt.
    Expired,
}

impl Caller {
    /// Creates the `n`-th client with this role.
    pub(super) fn new(role: &str, n: usize, env: &Environment) -> Self {
        Self {
            name: format!("{CLIENT_PREFIX}{role}{n}"),
            env: env.clone(),
            turn: n,
            channel: None,
        }
    }

    pub(super) fn record(&self, event: Event) {
        self.env.events.record(&self.name, event);
    }

    /// Returns a name that is unique within the run.
    pub(super) fn unique_name(&self) -> String {
        format!("{}-{}", self.name, self.env.events.op())
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.env.machine.chance.below(bound)
    }

    /// Draws a duration of less than `ms`.
    pub(super) fn millis_below(&self, ms: u64) -> Duration {
        Duration::from_millis(self.below(ms))
    }

    pub(super) fn node(&self) -> Result<Node> {
        self.env.nodes.at(self.turn).context("no node is known")
    }

    /// Returns the connection to the current node's gRPC port.
    pub(super) async fn channel(&mut self) -> Result<Channel> {
        if let Some(channel) = &self.channel {
            return Ok(channel.clone());
        }
        let address = self.node()?.grpc;
        let connecting = grpc::channel(&self.env.machine.connector, &address);
        let channel = timeout(CONNECT_TIMEOUT, connecting).await??;
        Ok(self.channel.insert(channel).clone())
    }

    /// Moves to the next node. After the deadline, it fails with the reason for the move.
    pub(super) async fn switch_node(&mut self, why: String) -> Result<()> {
        if self.env.deadline.is_cancelled() {
            bail!("{}: {why}", self.name);
        }
        tracing::debug!(by = %self.name, %why, "switching nodes");
        (self.turn, self.channel) = (self.turn + 1, None);
        sleep(RETRY_DELAY).await;
        Ok(())
    }

    /// Publishes a message. Returns `None` if the topic has ended, or the value is not the expected one.
    pub(super) async fn publish(
        &mut self,
        topic: &TopicName,
        action: Option<Action>,
        expect_value: Option<Position>,
    ) -> Result<Option<Position>> {
        loop {
            let payload = self.unique_name();
            let name = draft_name(payload.as_bytes(), action.as_ref());
            let mut draft = pb::Draft {
                topic: topic.to_string(),
                payload: payload.into(),
                content_type: "text/plain; charset=utf-8".to_owned(),
                key: name.clone().into(),
                expect_value: expect_value.map(wire_position),
                ..pb::Draft::default()
            };
            if let Some(action) = &action {
                self.record(Event::Acts {
                    draft: name.clone(),
                    action: add_action(&mut draft, action),
                    expect_value: expect_value.map(checker_position),
                });
            }
            match self.send(&name, draft).await? {
                Outcome::Stored(at) => return Ok(Some(at)),
                Outcome::Refused => return Ok(None),
                Outcome::Expired => {}
            }
        }
    }

    async fn send(&mut self, name: &str, mut draft: pb::Draft) -> Result<Outcome> {
        let began = self.env.events.now();
        loop {
            draft.key_age_ms = self.env.events.now().saturating_sub(began).as_millis() as u64;
            let why = match self.attempt(name, draft.clone()).await {
                Ok(outcome) => return Ok(outcome),
                Err(why) => format!("{name} has no outcome: {why:#}"),
            };
            self.switch_node(why).await?;
        }
    }

    /// Sends and records one attempt. An error means that another one must follow.
    async fn attempt(&mut self, name: &str, draft: pb::Draft) -> Result<Outcome> {
        let mut client = PublisherClient::new(self.channel().await?);
        let op = self.record_attempt(name, &draft)?;
        let request = authorized(&self.env.machine, pb::PublishRequest { draft: Some(draft) });
        let response = timeout(RESPONSE_TIMEOUT, client.publish(request)).await;
        let response = response.unwrap_or_else(|_| Err(tonic::Status::unknown("no response")));
        let status = match response {
            Ok(response) => {
                let receipt = response.into_inner().receipt.context("no receipt")?;
                let at = receipt.position.context("no position")?;
                self.record(acked(op, receipt));
                return Ok(Outcome::Stored(Position::new(at.epoch, at.offset)));
            }
            Err(status) => status,
        };
        let Some(code) = definite_failure(&status) else {
            let why = status.message().to_owned();
            self.record(Event::Unknown { op, why });
            return Err(status.into());
        };
        let result = match code.as_str() {
            "topic_ended" | "expectation_failed" => Ok(Outcome::Refused),
            "idempotency_expired" => Ok(Outcome::Expired),
            _ => Err(status.into()),
        };
        let outcome = "not_placed".to_owned();
        self.record(Event::Refused { op, code, outcome });
        result
    }

    /// Returns the ID of the attempt.
    fn record_attempt(&self, name: &str, draft: &pb::Draft) -> Result<u64> {
        let op = self.env.events.op();
        self.record(Event::Publish {
            op,
            draft: name.to_owned(),
            topic: draft.topic.clone(),
            stream: name.to_owned(),
            key: (!draft.key.is_empty()).then(|| name.to_owned()),
            ack: AckLevel::Committed,
            hash: hash(&draft.payload),
            node: self.node()?.grpc,
        });
        Ok(op)
    }

    /// Deletes a message. If it is a value, the shard appends an announcement, which is recorded like a
    /// draft of this client. Its payload names no topic, so only one topic of a run may have deletions.
    pub(super) async fn delete(&mut self, topic: &TopicName, at: Position) -> Result<()> {
        let announcement = pb::Draft {
            topic: topic.to_string(),
            payload: format!(r#"{{"position":"{at}"}}"#).into(),
            ..pb::Draft::default()
        };
        let name = draft_name(&announcement.payload, None);
        self.record(Event::Acts {
            draft: name.clone(),
            action: checker::Action::Delete(at.offset.0),
            expect_value: None,
        });
        self.record_attempt(&name, &announcement)?;
        self.remove(topic, at, Removal::Delete).await
    }

    pub(super) async fn trim(&mut self, topic: &TopicName, through: Position) -> Result<()> {
        self.remove(topic, through, Removal::Trim).await
    }

    async fn remove(&mut self, topic: &TopicName, at: Position, removal: Removal) -> Result<()> {
        let event = |done| Event::Removes {
            topic: topic.to_string(),
            position: checker_position(at),
            removal,
            done,
        };
        self.record(event(false));
        loop {
            let why = match self.request_removal(topic, at, removal).await {
                Ok(()) => break,
                Err(why) => format!("{removal:?} of {topic} at {at}: {why:#}"),
            };
            self.switch_node(why).await?;
        }
        self.record(event(true));
        Ok(())
    }

    async fn request_removal(
        &mut self,
        topic: &TopicName,
        at: Position,
        removal: Removal,
    ) -> Result<()> {
        let mut admin = TopicAdminClient::new(self.channel().await?);
        let (topic, at) = (topic.to_string(), wire_position(at));
        if removal == Removal::Trim {
            let through = Some(at);
            let request = authorized(&self.env.machine, pb::TrimRequest { topic, through });
            timeout(RESPONSE_TIMEOUT, admin.trim(request)).await??;
        } else {
            let request = pb::DeleteMessageRequest {
                topic,
                positions: vec![at],
                announce: false,
            };
            let request = authorized(&self.env.machine, request);
            timeout(RESPONSE_TIMEOUT, admin.delete_message(request)).await??;
        }
        Ok(())
    }
}

pub(super) fn wire_position(at: Position) -> pb::Position {
    pb::Position {
        epoch: at.epoch.0,
        offset: at.offset.0,
    }
}

/// Gives a draft its action, and returns that as the checker records it.
fn add_action(draft: &mut pb::Draft, action: &Action) -> checker::Action {
    let text = action.text().to_owned();
    match action {
        Action::End(reason) => {
            draft.set_end(match reason {
                EndReason::Done => pb::EndReason::Done,
                EndReason::Failed => pb::EndReason::Failed,
                EndReason::Stopped => pb::EndReason::Stopped,
                EndReason::Abandoned => pb::EndReason::Abandoned,
            });
            checker::Action::End(text)
        }
        Action::Set(_) => {
            draft.set.clone_from(&text);
            checker::Action::Set(text)
        }
        Action::Unset(_) => {
            draft.unset.clone_from(&text);
            checker::Action::Unset(text)
        }
    }
}

/// Returns the error code if the draft was not published, or `None` if its outcome is unknown.
fn definite_failure(status: &tonic::Status) -> Option<String> {
    let info = status.get_details_error_info()?;
    (info.metadata.get("outcome")? == "not_placed").then(|| info.reason.to_lowercase())
}
