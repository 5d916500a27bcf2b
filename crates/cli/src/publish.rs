//! `fanfare pub`: drafts from the command line, a file or stdin, published in order; positions on
//! stdout, progress on a terminal's stderr, and there, too, what is waited for. From stdin it goes on
//! through every outage, as `sub` does.

mod form;

use std::collections::VecDeque;
use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_client::{
    Acked, Address, Code, Machine, Pending, PublishError, PublishOptions, PublishTimeouts,
    Publisher, ServerError, Via,
};
use fanfare_core::receipt::Reached;
use fanfare_host::Clock;
use serde_json::json;

use crate::args::Publish;
use crate::failure::Failure;
use crate::port::Port;
use crate::{output, reach, text};
use form::{Form, Source};

/// Outcomes waited for at one time: as many as the publisher has in flight, so that it takes each draft
/// at once.
const PENDING: usize = 256;
/// With a rate: so much of what was late is made up for.
const LATE: Duration = Duration::from_millis(100);
/// After so long without an outcome people are told what is waited for, and again after so long.
const QUIET: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_secs(15);

pub fn run(args: Publish) -> Result<(), Failure> {
    let endpoints = reach::endpoints(&args.reach)?;
    let form = Form::read(&args)?;
    let token = args.reach.token.clone();
    let (port, via, addresses) = match args.reach.names_edges_alone() {
        true => (Port::Http, Via::Ws, endpoints.edges.clone()),
        false => (Port::Grpc, Via::Grpc, endpoints.grpc.clone()),
    };
    reach::with(&token, async move |machine| {
        let options = PublishOptions {
            via,
            patience: PublishTimeouts {
                refused: Duration::from_secs(10),
                ..PublishTimeouts::default()
            },
            ..PublishOptions::default()
        };
        let source = Source::open(&args, form.is_text()).await?;
        let endpoints = reach::awake(&machine, endpoints).await;
        let publisher = Publisher::start(machine.clone(), endpoints, options);
        if let Source::Lines(_) = source {
            // What feeds it, such as `tail -f`, would end with it.
            publisher.insist(true);
        }
        let to = To {
            machine: machine.clone(),
            port,
            addresses: addresses.clone(),
        };
        let run = Run::new(&args, form, to);
        match run.publish(source, &publisher).await {
            Ok(()) => Ok(()),
            Err(failure) => Err(port.explain(&machine, &addresses, failure).await),
        }
    })
}

/// Where messages go.
struct To {
    machine: Machine,
    port: Port,
    addresses: Vec<Address>,
}

/// One run of the command.
struct Run {
    to: To,
    form: Form,
    /// True: each line of stdin is a message.
    lines: bool,
    json: bool,
    clock: Arc<dyn Clock>,
    began: Duration,
    /// Between two messages, if there is a rate; and when the next may leave.
    every: Option<Duration>,
    next: Duration,
    shows: bool,
    shown_at: Duration,
    sent: u64,
    acked: u64,
    unknown: u64,
    /// Messages that were not placed, and what was said of the first.
    refused: u64,
    refusal: Option<Failure>,
    /// Messages that were not sent, because they would have followed one that timed out.
    skipped: u64,
    /// One was refused for what holds for the others, too: nothing more is read.
    over: bool,
    /// What came in the way of reading or telling: what is under way has its end first.
    broken: Option<Failure>,
    /// When an outcome came, or was first waited for.
    heard_at: Duration,
    /// When to see next whether something is waited for, however much is read meanwhile.
    look: Duration,
    /// What was last said of waiting, and when.
    waits: Option<(Duration, String)>,
    /// Messages that look like text and are published as bytes.
    strange: u64,
}

impl Run {
    fn new(args: &Publish, form: Form, to: To) -> Self {
        let clock = to.machine.clock.clone();
        let now = clock.now();
        Self {
            to,
            form,
            lines: args.data == "-",
            json: args.json,
            clock,
            began: now,
            every: args
                .rate
                .and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok()),
            next: now,
            shows: std::io::stderr().is_terminal() && (args.count > 1 || args.data == "-"),
            shown_at: now,
            sent: 0,
            acked: 0,
            unknown: 0,
            refused: 0,
            refusal: None,
            skipped: 0,
            over: false,
            broken: None,
            heard_at: now,
            look: now,
            waits: None,
            strange: 0,
        }
    }

    async fn publish(mut self, mut source: Source, publisher: &Publisher) -> Result<(), Failure> {
        let mut pending: VecDeque<Pending> = VecDeque::new();
        let mut open = true;
        while open || !pending.is_empty() {
            let room = open && pending.len() < PENDING;
            let due = self.next;
            let look = self.look;
            tokio::select! { biased;
                () = self.clock.sleep_until(look), if !pending.is_empty() => {
                    self.on_silence(publisher).await?;
                }
                outcome = first(&mut pending) => {
                    pending.pop_front();
                    self.on_heard(outcome.is_ok());
                    if let Err(failure) = self.on_outcome(outcome) {
                        self.broken.get_or_insert(failure);
                    }
                    open &= !self.over && self.broken.is_none();
                }
                payload = paced(&*self.clock, due, &mut source), if room => match payload {
                    Ok(None) => open = false,
                    Err(failure) => {
                        self.broken = Some(self.ends_after(failure));
                        open = false;
                    }
                    Ok(Some(payload)) => {
                        self.sent += 1;
                        self.pace();
                        self.look_at(&payload);
                        let draft = self.form.draft(self.sent, payload)?;
                        if pending.is_empty() {
                            self.heard_at = self.clock.now();
                        }
                        match publisher.submit(draft).await {
                            Ok(taken) => pending.push_back(taken),
                            Err(error) if error.is_earlier_failed() => {
                                self.skipped += 1;
                                (self.over, open) = (true, false);
                            }
                            Err(error) => return Err(Failure::No(error.to_string())),
                        }
                    }
                },
            }
            if !open {
                // What is under way tells where it ended.
                publisher.insist(false);
            }
            self.show();
        }
        match publisher.overtaken() {
            0 => {}
            some => output::note(&format!(
                "{some} messages are out of order: the node runs an older release, which does not keep the order \
                 when it refuses a message for a moment"
            )),
        }
        self.end()
    }

    /// Says of the first message that looks like text and is none to its readers what it is.
    fn look_at(&mut self, payload: &[u8]) {
        if self.form.named_type.is_some() {
            return;
        }
        let Some(why) = text::strange(payload) else {
            return;
        };
        self.strange += 1;
        if self.strange == 1 {
            // Of standard input each line is a message.
            let before = usize::try_from(self.sent).unwrap_or(usize::MAX) - 1;
            let why = why.after(before);
            output::note(&format!(
                "{why}, or set its type with --type. Published unchanged"
            ));
        }
    }

    fn on_heard(&mut self, acked: bool) {
        self.heard_at = self.clock.now();
        if acked && self.waits.take().is_some() {
            output::note("continuing");
        }
    }

    /// Says what is waited for: once it takes long, when that is another thing, and now and then.
    async fn on_silence(&mut self, publisher: &Publisher) -> Result<(), Failure> {
        let now = self.clock.now();
        self.look = now.saturating_add(Duration::from_secs(1));
        if now.saturating_sub(self.heard_at) < QUIET {
            return Ok(());
        }
        let to = &self.to;
        if self.acked == 0
            && self.waits.is_none()
            && let Some(mistaken) = to.port.mistaken(&to.machine, &to.addresses).await
        {
            return Err(mistaken);
        }
        let why = publisher
            .trouble()
            .unwrap_or_else(|| "no node has answered yet".to_owned());
        let said = self.waits.as_ref().is_some_and(|(at, before)| {
            let since = now.saturating_sub(*at);
            since < QUIET || (*before == why && since < AGAIN)
        });
        if !said {
            let since = now.saturating_sub(self.heard_at).as_secs();
            output::note(&format!("still waiting after {since} s: {why}"));
            self.waits = Some((now, why));
        }
        Ok(())
    }

    /// A message leaves. However long nothing came before it, the next one keeps its distance.
    fn pace(&mut self) {
        if let Some(every) = self.every {
            let now = self.clock.now();
            // A moment late is made up for, a pause is not.
            let at = self.next.max(now.saturating_sub(every.max(LATE)));
            self.next = at.saturating_add(every);
        }
    }

    /// Says which message could not be read.
    fn ends_after(&self, failure: Failure) -> Failure {
        if let Failure::Usage(why) = &failure
            && self.lines
        {
            return Failure::Usage(format!("{why} (after message {})", self.sent));
        }
        failure
    }

    fn on_outcome(&mut self, outcome: Result<Acked, PublishError>) -> Result<(), Failure> {
        match outcome {
            Ok(acked) => {
                self.acked += 1;
                output::line(&shown(&acked, self.json))
            }
            Err(error) if error.is_earlier_failed() => {
                self.skipped += 1;
                self.over = true;
                Ok(())
            }
            Err(PublishError::Refused(told)) if self.sent == 1 && !self.lines => {
                Err(reach::refused(&told))
            }
            Err(PublishError::Refused(told)) => {
                self.refused += 1;
                let refusal = reach::refused(&told);
                let number = self.acked + self.unknown + self.refused;
                let of_line = self.is_of_line(&told);
                if of_line || !self.over {
                    output::note(&format!("message {number}: {}", refusal.text()));
                }
                self.over |= !of_line;
                self.refusal.get_or_insert(refusal);
                Ok(())
            }
            Err(PublishError::Unreachable(why)) => {
                let urls: Vec<String> = self.to.addresses.iter().map(Address::url).collect();
                Err(reach::unreachable(self.to.port.flag(), &urls, &why))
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
            Err(error @ PublishError::Ended) => Err(Failure::No(error.to_string())),
        }
    }

    /// True if another line may be taken all the same.
    fn is_of_line(&self, told: &ServerError) -> bool {
        let of_payload = [Code::PayloadTooLarge, Code::InvalidPayload];
        let code = told.problem.code.known();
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
        if let Some(failure) = self.broken {
            if self.lines || self.sent > 1 {
                output::note(&format!(
                    "{} of {} messages were acknowledged",
                    self.acked, self.sent
                ));
            }
            return Err(failure);
        }
        if self.strange > 1 {
            output::note(&format!(
                "{} messages like this were published",
                self.strange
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
            unknown => Err(Failure::No(format!(
                "{unknown} of {} messages may or may not have been saved: no node answered in time",
                self.sent
            ))),
        }
    }
}

/// The outcome of the first of them; never if there is none. Safe to cancel.
async fn first(pending: &mut VecDeque<Pending>) -> Result<Acked, PublishError> {
    match pending.front_mut() {
        Some(pending) => pending.outcome().await,
        None => std::future::pending().await,
    }
}

/// The next payload, not before it is due. Safe to cancel.
async fn paced(
    clock: &dyn Clock,
    due: Duration,
    source: &mut Source,
) -> Result<Option<Bytes>, Failure> {
    clock.sleep_until(due).await;
    source.next().await
}

/// An ack as it is printed.
fn shown(acked: &Acked, json: bool) -> String {
    if json {
        let mut line = json!({
            "topic": acked.topic.as_str(),
            "class": acked.class.as_ref().map(|class| class.as_str()),
            "reached": acked.reached.as_str(),
            "duplicate": acked.duplicate,
        });
        if let Some(position) = acked.position {
            line["position"] = json!(position.to_string());
        }
        if let Some(ms) = acked.dedup_remaining_ms {
            line["dedup"] = json!({ "remaining_ms": ms });
        }
        return line.to_string();
    }
    let mut text = match acked.position {
        Some(position) => position.to_string(),
        None => "taken".to_owned(),
    };
    if acked.duplicate {
        text.push_str(" duplicate");
    }
    if acked.reached.known() == Some(Reached::Ephemeral) {
        text.push_str(" ephemeral");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ack_is_a_position() {
        let json = br#"{"topic":"news","position":"7-42","class":"durable","reached":"durable","duplicate":true,"dedup":{"remaining_ms":5}}"#;
        let acked = Acked::read(json).unwrap();
        assert_eq!(shown(&acked, false), "7-42 duplicate");
        let line: serde_json::Value = serde_json::from_str(&shown(&acked, true)).unwrap();
        assert_eq!(
            line,
            serde_json::from_slice::<serde_json::Value>(json).unwrap()
        );
    }
}
