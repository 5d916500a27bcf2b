//! `fanfare pub`: publishes messages from an argument, a file or stdin, in order.
//!
//! Positions go to stdout, and progress and delays to stderr. When it reads stdin, the command
//! retries through any outage, as `fanfare sub` does.

mod ack;
mod keepalive;
mod template;

use std::collections::VecDeque;
use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_client::{
    Acked, Address, Code, Machine, Pending, PublishError, PublishOptions, PublishTimeouts,
    Publisher, ServerError, Via,
};
use fanfare_host::Clock;

use crate::args::Publish;
use crate::failure::Failure;
use crate::port::Port;
use crate::{connection, output, text};
use keepalive::Keepalives;
use template::{Source, Template};

/// Maximum number of unacknowledged messages. It equals the publisher's in-flight limit, so that
/// submitting a draft never waits.
const MAX_PENDING: usize = 256;
/// With `--rate`, the longest delay that is made up for by sending faster.
const MAX_CATCH_UP: Duration = Duration::from_millis(100);
/// How long to wait for an outcome before printing the reason for the delay.
const STALL_THRESHOLD: Duration = Duration::from_secs(3);
/// How often the same reason is printed again.
const STALL_NOTE_INTERVAL: Duration = Duration::from_secs(15);

pub fn run(args: Publish) -> Result<(), Failure> {
    let endpoints = connection::endpoints(&args.connection)?;
    let template = Template::read(&args)?;
    let token = args.connection.token.clone();
    let (port, via, addresses) = match args.connection.has_only_http() {
        true => (Port::Http, Via::Ws, endpoints.edges.clone()),
        false => (Port::Grpc, Via::Grpc, endpoints.grpc.clone()),
    };
    connection::run_authenticated(&token, async move |machine| {
        let options = PublishOptions {
            via,
            patience: PublishTimeouts {
                refused: Duration::from_secs(10),
                ..PublishTimeouts::default()
            },
            ..PublishOptions::default()
        };
        let source = Source::open(&args, template.is_text()).await?;
        let endpoints = connection::prefer_responsive(&machine, endpoints).await;
        let publisher = Publisher::start(machine.clone(), endpoints, options);
        if let Source::Lines(_) = source {
            // Exiting would also end the process that feeds stdin, such as `tail -f`.
            publisher.insist(true);
        }
        let to = Destination {
            machine: machine.clone(),
            port,
            addresses: addresses.clone(),
        };
        let done = Publishing::new(&args, template, to)
            .publish(source, &publisher)
            .await;
        port.explain(&machine, &addresses, done).await
    })
}

/// The nodes that messages are sent to.
struct Destination {
    machine: Machine,
    port: Port,
    addresses: Vec<Address>,
}

/// The state of one run of the command.
struct Publishing {
    to: Destination,
    template: Template,
    /// True if each line of stdin is a message.
    lines: bool,
    json: bool,
    clock: Arc<dyn Clock>,
    began: Duration,
    /// The interval between messages, if `--rate` is set.
    every: Option<Duration>,
    /// When the next message may be sent.
    next: Duration,
    shows: bool,
    shown_at: Duration,
    sent: u64,
    acked: u64,
    unknown: u64,
    /// The number of rejected messages.
    refused: u64,
    /// The first rejection.
    refusal: Option<Failure>,
    /// Messages that were not sent, because they would have followed one that timed out.
    skipped: u64,
    /// True after an error that also applies to later messages. No more input is read.
    over: bool,
    /// An input or output error. It is returned once the messages in flight have completed.
    io_failure: Option<Failure>,
    /// When the last outcome arrived, or when the wait for one began.
    progress_at: Duration,
    /// When to check next for a stall, regardless of how much input arrives in the meantime.
    next_stall_check: Duration,
    /// The time and the text of the last note about a stall.
    last_stall_note: Option<(Duration, String)>,
    /// The number of messages that look like text but are not UTF-8, and are published as bytes.
    non_utf8: u64,
    keepalives: Keepalives,
}

impl Publishing {
    fn new(args: &Publish, template: Template, to: Destination) -> Self {
        let clock = to.machine.clock.clone();
        let (now, lines) = (clock.now(), template.reads_lines());
        Self {
            to,
            template,
            lines,
            json: args.json,
            clock,
            began: now,
            every: args
                .rate
                .and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok()),
            next: now,
            shows: std::io::stderr().is_terminal() && (args.count > 1 || lines),
            shown_at: now,
            sent: 0,
            acked: 0,
            unknown: 0,
            refused: 0,
            refusal: None,
            skipped: 0,
            over: false,
            io_failure: None,
            progress_at: now,
            next_stall_check: now,
            last_stall_note: None,
            non_utf8: 0,
            keepalives: Keepalives::default(),
        }
    }

    async fn publish(mut self, mut source: Source, publisher: &Publisher) -> Result<(), Failure> {
        let mut pending: VecDeque<Pending> = VecDeque::new();
        let mut open = true;
        while open || !pending.is_empty() {
            let room = open && pending.len() < MAX_PENDING;
            let due = self.next;
            let next_stall_check = self.next_stall_check;
            let is_idle = open && self.lines && pending.is_empty();
            let keepalive_at = self.keepalives.due(self.progress_at).filter(|_| is_idle);
            tokio::select! { biased;
                () = self.clock.sleep_until(next_stall_check), if !pending.is_empty() => {
                    self.check_stall(publisher).await?;
                }
                outcome = first(&mut pending) => {
                    pending.pop_front();
                    self.on_progress(outcome.is_ok());
                    if let Err(failure) = self.on_outcome(outcome) {
                        self.io_failure.get_or_insert(failure);
                    }
                    open &= !self.over && self.io_failure.is_none();
                }
                payload = paced(&*self.clock, due, &mut source), if room => match payload {
                    Ok(None) => open = false,
                    Err(failure) => {
                        self.io_failure = Some(self.ends_after(failure));
                        open = false;
                    }
                    Ok(Some(payload)) => {
                        self.sent += 1;
                        self.pace();
                        self.check_encoding(&payload);
                        let draft = self.template.draft(self.sent, payload)?;
                        if pending.is_empty() {
                            self.progress_at = self.clock.now();
                        }
                        match publisher.submit(draft).await {
                            Ok(taken) => pending.push_back(taken),
                            Err(error) if error.is_earlier_failed() => {
                                self.skipped += 1;
                                (self.over, open) = (true, false);
                            }
                            Err(error) => return Err(Failure::Unsuccessful(error.to_string())),
                        }
                    }
                },
                () = self.clock.sleep_until(keepalive_at.unwrap_or(due)), if keepalive_at.is_some() => {
                    pending.push_back(self.send_keepalive(publisher).await?);
                }
            }
            if !open {
                // Stop retrying indefinitely, so that the messages in flight report their outcome.
                publisher.insist(false);
            }
            self.show();
        }
        self.end_topic(publisher).await?;
        match publisher.overtaken() {
            0 => {}
            some => output::note(&format!(
                "{some} messages are out of order: the node runs an older release, which does not \
                 keep the order when it temporarily refuses a message"
            )),
        }
        self.end()
    }

    async fn send_keepalive(&mut self, publisher: &Publisher) -> Result<Pending, Failure> {
        let draft = self.template.keepalive()?;
        self.progress_at = self.clock.now();
        self.keepalives.is_pending = true;
        let taken = publisher.submit(draft).await;
        taken.map_err(|error| Failure::Unsuccessful(error.to_string()))
    }

    /// Publishes the end after the lines of stdin, unless readers would then miss one for good.
    async fn end_topic(&mut self, publisher: &Publisher) -> Result<(), Failure> {
        let Some(draft) = self.template.after_lines(self.sent + 1)? else {
            return Ok(());
        };
        if self.acked < self.sent || self.io_failure.is_some() {
            output::note("--end was not sent, because not all of the input was published");
            return Ok(());
        }
        self.sent += 1;
        let outcome = match publisher.submit(draft).await {
            Ok(mut pending) => outcome_of(&mut pending).await,
            Err(error) => Err(error),
        };
        let shown = self.on_outcome(outcome);
        // No input is left that a refusal could have kept from being read.
        self.over = false;
        shown
    }

    /// Warns about the first payload that looks like text but is not UTF-8.
    fn check_encoding(&mut self, payload: &[u8]) {
        if self.template.named_type.is_some() {
            return;
        }
        let Some(why) = text::encoding_error(payload) else {
            return;
        };
        self.non_utf8 += 1;
        if self.non_utf8 == 1 {
            // Each line of stdin is a message, so the message number is the line number.
            let before = usize::try_from(self.sent).unwrap_or(usize::MAX) - 1;
            let why = why.after(before);
            output::note(&format!(
                "{why}, or set its type with --type. Published unchanged"
            ));
        }
    }

    fn on_progress(&mut self, acked: bool) {
        self.progress_at = self.clock.now();
        if acked && self.last_stall_note.take().is_some() {
            output::note("continuing");
        }
    }

    /// Prints the reason for a stall: when it begins, when the reason changes, and periodically.
    async fn check_stall(&mut self, publisher: &Publisher) -> Result<(), Failure> {
        let now = self.clock.now();
        self.next_stall_check = now.saturating_add(Duration::from_secs(1));
        if now.saturating_sub(self.progress_at) < STALL_THRESHOLD {
            return Ok(());
        }
        let to = &self.to;
        if self.acked == 0
            && self.last_stall_note.is_none()
            && let Some(wrong_port) = to.port.wrong_port(&to.machine, &to.addresses).await
        {
            return Err(wrong_port);
        }
        let why = publisher
            .trouble()
            .unwrap_or_else(|| "no node has responded yet".to_owned());
        let noted = self.last_stall_note.as_ref().is_some_and(|(at, before)| {
            let since = now.saturating_sub(*at);
            since < STALL_THRESHOLD || (*before == why && since < STALL_NOTE_INTERVAL)
        });
        if !noted {
            let since = now.saturating_sub(self.progress_at).as_secs();
            output::note(&format!("still waiting after {since} s: {why}"));
            self.last_stall_note = Some((now, why));
        }
        Ok(())
    }

    /// Schedules the next message after one was sent. A pause in the input does not cause a burst.
    fn pace(&mut self) {
        if let Some(every) = self.every {
            let now = self.clock.now();
            // Catch up after a short delay, but not after a pause.
            let at = self.next.max(now.saturating_sub(every.max(MAX_CATCH_UP)));
            self.next = at.saturating_add(every);
        }
    }

    /// Adds the number of the last message to an error from reading stdin.
    fn ends_after(&self, failure: Failure) -> Failure {
        if let Failure::Usage(why) = &failure
            && self.lines
        {
            return Failure::Usage(format!("{why} (after message {})", self.sent));
        }
        failure
    }

    fn on_outcome(&mut self, outcome: Outcome) -> Result<(), Failure> {
        if let Ok(stored) = &outcome {
            self.keepalives.end_after = stored.end_after;
        }
        if std::mem::take(&mut self.keepalives.is_pending) {
            return match outcome {
                Ok(_) => Ok(()),
                Err(PublishError::Refused(server_error)) => Err(connection::refused(&server_error)),
                Err(error) => Err(Failure::Unsuccessful(format!("keepalive: {error}"))),
            };
        }
        match outcome {
            Ok(Stored { acked, end_after }) => {
                self.acked += 1;
                output::line(&ack::shown(&acked, end_after, self.json))
            }
            Err(error) if error.is_earlier_failed() => {
                self.skipped += 1;
                self.over = true;
                Ok(())
            }
            Err(PublishError::Refused(server_error)) if self.sent == 1 && !self.lines => {
                Err(connection::refused(&server_error))
            }
            Err(PublishError::Refused(server_error)) => {
                self.refused += 1;
                let refusal = connection::refused(&server_error);
                let number = self.acked + self.unknown + self.refused;
                let line_error = self.is_line_error(&server_error);
                if line_error || !self.over {
                    output::note(&format!("message {number}: {}", refusal.text()));
                }
                self.over |= !line_error;
                self.refusal.get_or_insert(refusal);
                Ok(())
            }
            Err(PublishError::Unreachable(why)) => {
                let urls: Vec<String> = self.to.addresses.iter().map(Address::url).collect();
                Err(connection::unreachable(self.to.port.flag(), &urls, &why))
            }
            Err(error @ PublishError::Unknown(_)) => {
                self.unknown += 1;
                let number = self.acked + self.unknown + self.refused;
                output::note(&format!("message {number}: {error}"));
                if self.unknown == 1 && (self.lines || self.sent > 1) {
                    output::note("later messages that are acknowledged may follow a missing one");
                }
                Ok(())
            }
            Err(error @ PublishError::Ended) => Err(Failure::Unsuccessful(error.to_string())),
        }
    }

    /// Returns true if the error only concerns this line's payload, so that later lines may
    /// succeed.
    fn is_line_error(&self, server_error: &ServerError) -> bool {
        let of_payload = [Code::PayloadTooLarge, Code::InvalidPayload];
        let code = server_error.problem.code.known();
        self.lines && code.is_some_and(|code| of_payload.contains(&code))
    }

    fn show(&mut self) {
        let now = self.clock.now();
        if !self.shows || now.saturating_sub(self.shown_at) < Duration::from_secs(1) {
            return;
        }
        self.shown_at = now;
        let seconds = now.saturating_sub(self.began).as_secs_f64();
        let (acked, sent) = (self.acked, self.sent);
        output::note(&format!(
            "{acked} of {sent} acknowledged, {:.0} per second",
            acked as f64 / seconds
        ));
    }

    fn end(self) -> Result<(), Failure> {
        if self.skipped > 0 {
            output::note(&format!(
                "{} later messages were not sent, so that they do not follow a missing one",
                self.skipped
            ));
        }
        if let Some(failure) = self.io_failure {
            if self.lines || self.sent > 1 {
                output::note(&format!(
                    "{} of {} messages were acknowledged",
                    self.acked, self.sent
                ));
            }
            return Err(failure);
        }
        if self.non_utf8 > 1 {
            output::note(&format!(
                "{} messages like this were published",
                self.non_utf8
            ));
        }
        if let Some(refusal) = self.refusal {
            let (refused, sent) = (self.refused, self.sent);
            output::note(&format!("{refused} of {sent} messages were refused"));
            if self.over && self.lines {
                output::note("the rest of the input was not read");
            }
            return Err(refusal);
        }
        match self.unknown {
            0 => Ok(()),
            unknown => Err(Failure::Unsuccessful(format!(
                "{unknown} of {} messages may or may not have been saved: no node responded in \
                 time",
                self.sent
            ))),
        }
    }
}

/// An acknowledgement, and the rule `end_after` of its topic.
struct Stored {
    acked: Acked,
    end_after: Option<Duration>,
}

type Outcome = Result<Stored, PublishError>;

/// Cancel safe.
async fn outcome_of(pending: &mut Pending) -> Outcome {
    let acked = pending.outcome().await?;
    let end_after = pending.end_after();
    Ok(Stored { acked, end_after })
}

/// Waits for the outcome of the oldest pending message, or forever if there is none. Cancel safe.
async fn first(pending: &mut VecDeque<Pending>) -> Outcome {
    match pending.front_mut() {
        Some(pending) => outcome_of(pending).await,
        None => std::future::pending().await,
    }
}

/// Waits until `due`, then returns the next payload. Cancel safe.
async fn paced(
    clock: &dyn Clock,
    due: Duration,
    source: &mut Source,
) -> Result<Option<Bytes>, Failure> {
    clock.sleep_until(due).await;
    source.next().await
}
