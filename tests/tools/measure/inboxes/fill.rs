//! Publishes the messages of the inboxes over gRPC streams, with as little CPU as possible, because
//! the nodes run on the same machine.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, bail};
use fanfare_tests::load::{print_progress, status};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb::publish_stream_response::Result as Outcome;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::{self, pb};
use futures_util::future::try_join_all;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{Inboxes, Options, RETRY_DELAY, TIMEOUT, with_progress};

/// A node reads no further messages of a stream while this many are unanswered.
const STREAM_WINDOW: u64 = 1_024;
/// The longest timeout that a publish may have.
const PUBLISH_TIMEOUT_MS: u32 = 30_000;

/// Publishes messages in the order of their numbers.
pub(super) struct Filler<'a> {
    inboxes: Inboxes,
    options: &'a Options,
    next: Cell<u64>,
    acked: Cell<u64>,
    last_ack: Cell<Instant>,
    resent: Cell<u64>,
    /// The start of the last error that was printed.
    last_error: Cell<String>,
}

impl<'a> Filler<'a> {
    pub(super) fn new(inboxes: Inboxes, options: &'a Options) -> Self {
        Self {
            inboxes,
            options,
            next: Cell::new(0),
            acked: Cell::new(0),
            last_ack: Cell::new(Instant::now()),
            resent: Cell::new(0),
            last_error: Cell::default(),
        }
    }

    /// Returns how often a message was sent again. Without a key, that may store it twice.
    pub(super) fn resent(&self) -> u64 {
        self.resent.get()
    }

    /// Publishes the remaining messages below number `end` through the running nodes. Returns the
    /// acks a second.
    pub(super) async fn fill(&self, cluster: &Processes, end: u64) -> Result<f64> {
        let (endpoints, first) = (status::endpoints(cluster), self.next.get());
        let in_flight = self.options.in_flight;
        let streams = in_flight.div_ceil(STREAM_WINDOW);
        let streams = streams.next_multiple_of(endpoints.len() as u64);
        let window = usize::try_from(in_flight.div_ceil(streams))?;
        let began = Instant::now();
        self.last_ack.set(began);
        let rounds = async {
            while self.next.get() < end {
                // A round ends before the next begins, so that each inbox is filled in order.
                let count = self.inboxes.count;
                let end = end.min((self.next.get() / count + 1) * count);
                let all = (0..streams).zip(endpoints.iter().cycle());
                try_join_all(all.map(|(_, address)| self.publish(address, window, end))).await?;
            }
            anyhow::Ok(())
        };
        let goal = ("messages acked", self.inboxes.messages());
        with_progress(goal, || self.acked.get(), rounds).await?;
        Ok((end - first) as f64 / began.elapsed().as_secs_f64())
    }

    /// Publishes its share of the messages below `end`, and repeats those that fail.
    async fn publish(&self, address: &str, window: usize, end: u64) -> Result<()> {
        let mut unacked = BTreeSet::new();
        while let Err(error) = self.stream(address, window, end, &mut unacked).await {
            if self.last_ack.get().elapsed() > TIMEOUT {
                return Err(error.context(format!("no ack for {TIMEOUT:?}")));
            }
            self.resent.set(self.resent.get() + unacked.len() as u64);
            let start: String = error.to_string().chars().take(20).collect();
            if self.last_error.replace(start.clone()) != start {
                print_progress(format!("    sending again after: {error:#}"));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// Sends `unacked` and then new messages on one stream. After a refusal it sends no more, and
    /// fails once the others are answered.
    async fn stream(
        &self,
        address: &str,
        window: usize,
        end: u64,
        unacked: &mut BTreeSet<u64>,
    ) -> Result<()> {
        let (requests, queue) = mpsc::unbounded_channel();
        let mut client = PublisherClient::new(grpc::channel(address).await?);
        let call = client.publish_stream(UnboundedReceiverStream::new(queue));
        let mut responses = wait::within("a stream", TIMEOUT, call).await??.into_inner();
        let send = |number| (requests.send(self.request(number))).context("the stream has ended");
        unacked.iter().copied().try_for_each(send)?;
        let (mut unanswered, mut refusal) = (unacked.len(), None);
        loop {
            // Sending in bursts lets many messages share a frame and a system call.
            if refusal.is_none() && unanswered <= window - window.div_ceil(8) {
                for number in self.take(window - unanswered, end) {
                    unacked.insert(number);
                    unanswered += 1;
                    send(number)?;
                }
            }
            if unanswered == 0 {
                return refusal.map_or(Ok(()), Err);
            }
            let response = wait::within("an ack", TIMEOUT, responses.message()).await??;
            let response = response.context("the stream has ended")?;
            unanswered -= 1;
            match response.result {
                Some(Outcome::Receipt(_)) => {
                    unacked.remove(&response.id);
                    self.acked.set(self.acked.get() + 1);
                    self.last_ack.set(Instant::now());
                }
                Some(Outcome::Error(status)) => {
                    refusal.get_or_insert_with(|| anyhow!(status.message));
                }
                None => bail!("a response has no result"),
            }
        }
    }

    /// Takes up to `count` new messages below `end`.
    fn take(&self, count: usize, end: u64) -> Range<u64> {
        let first = self.next.get();
        self.next.set(end.min(first + count as u64));
        first..self.next.get()
    }

    fn request(&self, number: u64) -> pb::PublishStreamRequest {
        let (inbox, round) = self.inboxes.message(number);
        let key = self.options.keys.then(|| number.to_string().into());
        pb::PublishStreamRequest {
            id: number,
            draft: Some(pb::Draft {
                topic: Inboxes::name(inbox),
                payload: self.inboxes.payload(inbox, round).into(),
                content_type: "text/plain".to_owned(),
                key: key.unwrap_or_default(),
                ..pb::Draft::default()
            }),
            timeout_ms: PUBLISH_TIMEOUT_MS,
            in_order: false,
        }
    }
}
