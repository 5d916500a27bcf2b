//! Runs the commands of a request in order. Consecutive publishes are in flight together, and any
//! other command waits for their acks.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::message::{Content, Draft, Key};
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_edge::admission::checkpoint;
use fanfare_edge::publish::{Begun, PublishStream};

use super::params::{Command, Method, Params};
use super::{Backend, Outcome, envelope, json, member};
use crate::centrifugo::command::StreamPosition;
use crate::centrifugo::errors::{Failure, UNKNOWN_METHOD};
use crate::centrifugo::publication;
use crate::messages::Messages;
use crate::problem::invalid;

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
/// Nothing starts after this time, or each command of a batch could wait for its own timeout. The time
/// is renewed while the messages in flight are being stored.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The most channels in all broadcasts of a request.
const MAX_BROADCAST: usize = 10_000;
/// No command starts once the results have this size.
const MAX_RESULT_BYTES: usize = 32 << 20;

struct Sequence<'a> {
    backend: &'a Backend,
    messages: Messages<'a>,
    stream: PublishStream,
    since: Duration,
    /// Held until the request first waits for acks.
    begun: Option<Begun>,
    /// This is `None` once the request has run out of time.
    deadline: Option<Duration>,
    broadcast_channels: usize,
    result_bytes: usize,
    /// True once a command has run that changes something other than messages.
    has_acted: bool,
    outcomes: Vec<Outcome>,
    in_flight: Vec<Started>,
}

/// A command that has started.
enum Started {
    Done(Outcome),
    /// The command has one of the unfinished messages.
    Publish,
    /// The command has this many of them.
    Broadcast(usize),
}

/// Returns the outcome of each command, or a refusal if the backend should repeat the whole request.
/// All failures have been counted in either case.
pub(super) async fn run(
    backend: &Backend,
    commands: &[Command<'_>],
    stream: PublishStream,
    begun: Begun,
) -> Result<Vec<Outcome>, Refusal> {
    let clock = &*backend.call.edge().deps().clock;
    let (rights, since) = (&backend.principal.rights, clock.now());
    let mut sequence = Sequence {
        backend,
        messages: Messages::new(stream.clone(), rights, clock, PUBLISH_TIMEOUT),
        stream,
        since,
        begun: Some(begun),
        deadline: Some(since + START_TIMEOUT),
        broadcast_channels: 0,
        result_bytes: 0,
        has_acted: false,
        outcomes: Vec::new(),
        in_flight: Vec::new(),
    };
    for command in commands {
        checkpoint().await;
        let started = sequence.start(command).await;
        let failed = |failure| Started::Done(Err(backend.report(failure)));
        sequence.in_flight.push(started.unwrap_or_else(failed));
    }
    sequence.settle().await;
    match sequence.messages.into_refusal() {
        Some(why) if !sequence.has_acted => Err(why),
        _ => Ok(sequence.outcomes),
    }
}

impl Sequence<'_> {
    async fn start(&mut self, command: &Command<'_>) -> Result<Started, Failure> {
        let unknown = || Failure::new(UNKNOWN_METHOD, "method not found");
        let method = Method::by_name(&command.method).ok_or_else(unknown)?;
        let params = Params::parse(command.params)?;
        if method == Method::Publish {
            let channel: String = params.get("channel")?;
            self.submit(&channel, params.message()?).await;
            return Ok(Started::Publish);
        }
        if method == Method::Broadcast {
            return self.broadcast(&params).await;
        }
        self.settle().await;
        self.check_limits()?;
        self.has_acted |= !method.only_reads();
        // Boxed, so that the future of a publish stays small.
        let outcome = Box::pin(self.backend.execute(method, &params)).await;
        // The time of other commands does not count towards the first message's wait.
        let spent = self.backend.call.edge().deps().clock.now() - self.since;
        self.stream.limit_wait(PUBLISH_TIMEOUT + spent);
        let outcome = outcome?;
        self.result_bytes += outcome.as_ref().map_or(0, |result| result.get().len());
        Ok(Started::Done(outcome))
    }

    async fn broadcast(&mut self, params: &Params<'_>) -> Result<Started, Failure> {
        let count = params.count("channels")?;
        if count == 0 || self.broadcast_channels + count > MAX_BROADCAST {
            return Err(invalid(format!(
                "a request can broadcast to 1 to {MAX_BROADCAST} `channels`"
            ))
            .into());
        }
        self.broadcast_channels += count;
        let message = params.message()?;
        let channels: Vec<String> = params.get("channels")?;
        for channel in &channels {
            self.submit(channel, message.clone()).await;
        }
        Ok(Started::Broadcast(channels.len()))
    }

    async fn submit(&mut self, channel: &str, message: (Content, Option<Key>)) {
        match self
            .check_limits()
            .and_then(|()| self.draft(channel, message))
        {
            Ok(draft) => _ = self.messages.submit(draft).await,
            Err(why) => self.messages.refuse(why),
        }
    }

    fn draft(
        &self,
        channel: &str,
        (content, key): (Content, Option<Key>),
    ) -> Result<Draft, Refusal> {
        let draft = publication::draft(self.backend.settings.naming.topic(channel)?, content, key);
        let gateway = self.backend.call.gateway();
        gateway.check_data_size(&draft.topic, draft.content.payload.len())?;
        Ok(draft)
    }

    async fn settle(&mut self) {
        self.begun = None;
        let backend = self.backend;
        let results = self.messages.finish().await.into_iter();
        let mut positions = results.map(|result| position(backend, result));
        for started in self.in_flight.drain(..) {
            self.outcomes.push(match started {
                Started::Done(outcome) => outcome,
                Started::Publish => positions.next().expect("a publish has one message"),
                Started::Broadcast(count) => {
                    responses(backend, positions.by_ref().take(count).collect())
                }
            });
        }
    }

    fn check_limits(&mut self) -> Result<(), Refusal> {
        if self.result_bytes >= MAX_RESULT_BYTES {
            return Err(Refusal::new(
                Code::LimitExceeded,
                "the earlier results have reached 32 MiB: send a smaller batch",
            ));
        }
        let now = self.backend.call.edge().deps().clock.now();
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            self.deadline = self.messages.has_advanced().then(|| now + START_TIMEOUT);
        }
        self.deadline.map(drop).ok_or_else(|| {
            Refusal::new(
                Code::DeadlineExceeded,
                "the earlier commands took too long, and this one did not run",
            )
        })
    }
}

/// Returns the outcome of a broadcast, given those of its channels.
fn responses(backend: &Backend, mut outcomes: Vec<Outcome>) -> Outcome {
    // If any channel has the message, a retry after an error status would repeat it there.
    if backend.reports_by_status() && outcomes.iter().all(Result::is_err) {
        return outcomes.swap_remove(0);
    }
    let responses = outcomes.into_iter().map(|one| envelope("result", one));
    Ok(member("responses", &Vec::from_iter(responses)))
}

fn position(backend: &Backend, result: Result<Receipt, Refusal>) -> Outcome {
    let receipt = result.map_err(|why| backend.report(why.into()))?;
    let at = receipt
        .position
        .expect("a committed message has a position");
    Ok(json(&StreamPosition {
        offset: at.offset.0,
        epoch: at.epoch.0.to_string(),
    }))
}
