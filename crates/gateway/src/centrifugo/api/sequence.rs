//! Runs the commands of a request in order. Consecutive publishes are in flight together, and any
//! other command waits for their acks.

use std::future::ready;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::message::{Content, Key};
use fanfare_core::receipt::Refusal;
use fanfare_edge::admission::checkpoint;
use fanfare_edge::publish::{Begun, PublishStream, Published};
use futures_util::future::{BoxFuture, FutureExt as _};

use super::params::{Command, Method, Params};
use super::{Backend, Outcome, envelope, json, member};
use crate::centrifugo::command::StreamPosition;
use crate::centrifugo::errors::{Failure, UNKNOWN_METHOD};
use crate::centrifugo::publication;
use crate::problem::invalid;

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
/// Nothing starts after this time, or each command of a batch could wait for its own timeout.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The most channels in all broadcasts of a request.
const MAX_BROADCAST: usize = 10_000;
/// No command starts once the results have this size.
const MAX_RESULT_BYTES: usize = 32 << 20;

struct Sequence<'a> {
    backend: &'a Backend,
    stream: PublishStream,
    /// Held until the request first waits for acks.
    begun: Option<Begun>,
    deadline: Duration,
    broadcast_channels: usize,
    result_bytes: usize,
    outcomes: Vec<Outcome>,
    in_flight: Vec<BoxFuture<'a, Outcome>>,
}

pub(super) async fn run(
    backend: &Backend,
    commands: &[Command<'_>],
    stream: PublishStream,
    begun: Begun,
) -> Vec<Outcome> {
    let edge = backend.call.edge();
    let mut sequence = Sequence {
        backend,
        stream,
        begun: Some(begun),
        deadline: edge.deps().clock.now() + START_TIMEOUT,
        broadcast_channels: 0,
        result_bytes: 0,
        outcomes: Vec::new(),
        in_flight: Vec::new(),
    };
    for command in commands {
        checkpoint().await;
        let started = sequence.start(command).await;
        sequence
            .in_flight
            .push(started.unwrap_or_else(|failure| ready(Err(backend.report(failure))).boxed()));
    }
    sequence.settle().await;
    sequence.outcomes
}

impl<'a> Sequence<'a> {
    async fn start(&mut self, command: &Command<'_>) -> Result<BoxFuture<'a, Outcome>, Failure> {
        let unknown = || Failure::new(UNKNOWN_METHOD, "method not found");
        let method = Method::by_name(&command.method).ok_or_else(unknown)?;
        let params = Params::parse(command.params)?;
        if method == Method::Publish {
            let channel: String = params.get("channel")?;
            let published = self.submit(&channel, params.message()?).await?;
            return Ok(position(self.backend, published).boxed());
        }
        if method == Method::Broadcast {
            return self.broadcast(&params).await;
        }
        self.settle().await;
        self.check_limits()?;
        // Boxed, so that the future of a publish stays small.
        let outcome = Box::pin(self.backend.execute(method, &params)).await?;
        self.result_bytes += outcome.as_ref().map_or(0, |result| result.get().len());
        Ok(ready(outcome).boxed())
    }

    async fn broadcast(&mut self, params: &Params<'_>) -> Result<BoxFuture<'a, Outcome>, Failure> {
        let count = params.count("channels")?;
        if count == 0 || self.broadcast_channels + count > MAX_BROADCAST {
            return Err(invalid(format!(
                "a request can broadcast to 1 to {MAX_BROADCAST} `channels`"
            ))
            .into());
        }
        self.broadcast_channels += count;
        let (message, backend) = (params.message()?, self.backend);
        let mut all = Vec::with_capacity(count);
        for channel in params.get::<Vec<String>>("channels")? {
            all.push(
                self.submit(&channel, message.clone())
                    .await
                    .unwrap_or_else(Published::refused),
            );
        }
        Ok(Box::pin(async move {
            let mut outcomes = Vec::with_capacity(count);
            for published in all {
                outcomes.push(position(backend, published).await);
            }
            // If any channel has the message, a retry after an error status would repeat it there.
            if backend.reports_by_status() && outcomes.iter().all(Result::is_err) {
                return outcomes.swap_remove(0);
            }
            let responses = outcomes.into_iter().map(|one| envelope("result", one));
            Ok(member("responses", &Vec::from_iter(responses)))
        }))
    }

    async fn submit(
        &mut self,
        channel: &str,
        (content, key): (Content, Option<Key>),
    ) -> Result<Published, Refusal> {
        self.check_limits()?;
        let draft = publication::draft(self.backend.settings.naming.topic(channel)?, content, key);
        let gateway = self.backend.call.gateway();
        gateway.check_data_size(&draft.topic, draft.content.payload.len())?;
        let room = self.stream.reserve_next(&draft, true).await?;
        Ok(self.stream.submit(
            &self.backend.principal.rights,
            room,
            draft,
            PUBLISH_TIMEOUT,
            true,
        ))
    }

    async fn settle(&mut self) {
        self.begun = None;
        for outcome in std::mem::take(&mut self.in_flight) {
            self.outcomes.push(outcome.await);
        }
    }

    fn check_limits(&self) -> Result<(), Refusal> {
        if self.result_bytes >= MAX_RESULT_BYTES {
            Err(Refusal::new(
                Code::LimitExceeded,
                "the earlier results have reached 32 MiB: send a smaller batch",
            ))
        } else if self.backend.call.edge().deps().clock.now() >= self.deadline {
            Err(Refusal::new(
                Code::DeadlineExceeded,
                "the earlier commands took too long, and this one did not run",
            ))
        } else {
            Ok(())
        }
    }
}

async fn position(backend: &Backend, published: Published) -> Outcome {
    let receipt = published.await.map_err(|why| backend.report(why.into()))?;
    let at = receipt
        .position
        .expect("a committed message has a position");
    Ok(json(&StreamPosition {
        offset: at.offset.0,
        epoch: at.epoch.0.to_string(),
    }))
}
