//! A publisher that records every send. It uses one publish stream at a time, with several drafts
//! in flight. Unanswered drafts that have a key are resent through another node, in their original
//! order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_checker::{AckLevel, Event, Reached, hash};
use fanfare_core::code::Outcome;
use fanfare_core::message::{Ack, Content, Draft, Key, Meta};
use fanfare_core::name::TopicName;
use fanfare_core::receipt::{self, Receipt};
use fanfare_core::rule::Class;
use fanfare_host::{Rng, SeededRng};
use fanfare_rpc::client::{Answers, ClientSettings, PublicClient};
use fanfare_rpc::public::StreamDraft;
use fanfare_rpc::received::CallError;
use tokio::sync::{mpsc, watch};
use tokio_util::task::TaskTracker;

use crate::book::Book;
use crate::clock::now;
use crate::net::SimConnector;

/// The maximum number of unanswered drafts.
const IN_FLIGHT: usize = 32;
/// The server's timeout for one draft.
const WITHIN: Duration = Duration::from_secs(5);

/// One publisher.
pub struct Publisher {
    pub name: String,
    pub topics: Vec<TopicName>,
    /// The gRPC endpoints, which are tried in turn.
    pub endpoints: Vec<String>,
    pub pace: Duration,
    pub payload: usize,
    /// Whether drafts have keys. Without them, a draft that may have been published is never
    /// resent.
    pub keys: bool,
    pub chance: SeededRng,
    pub book: Arc<Book>,
    /// Set once no new drafts should be published.
    pub over: watch::Receiver<bool>,
}

#[derive(Clone)]
struct Waiting {
    seq: u64,
    /// The ID of the current attempt, or 0 once that has ended.
    op: u64,
    draft: String,
    topic: TopicName,
    payload: Bytes,
    first_sent: Duration,
}

/// What to do with the stream after a response.
#[derive(PartialEq)]
enum Then {
    GoOn,
    /// Resend the unanswered drafts through another node, in order.
    Leave,
}

impl Publisher {
    /// Publishes until `over` is set and every draft has an outcome.
    pub async fn run(self) {
        let mut waiting: VecDeque<Waiting> = VecDeque::new();
        let (mut turn, mut next) = (0_usize, 0_u64);
        while !(self.is_over() && waiting.is_empty()) {
            let endpoint = self.endpoints[turn % self.endpoints.len()].clone();
            turn += 1;
            let Some((drafts, answers)) = open(&endpoint).await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let stream = format!("{}/{turn}", self.name);
            self.stream(
                &stream,
                &endpoint,
                &drafts,
                answers,
                &mut waiting,
                &mut next,
            )
            .await;
            for draft in &mut waiting {
                self.unknown(draft, "the stream ended");
            }
            if !self.keys {
                waiting.clear();
            }
        }
    }

    fn is_over(&self) -> bool {
        *self.over.borrow()
    }

    async fn stream(
        &self,
        stream: &str,
        endpoint: &str,
        drafts: &mpsc::Sender<StreamDraft>,
        mut answers: Answers,
        waiting: &mut VecDeque<Waiting>,
        next: &mut u64,
    ) {
        for draft in waiting.iter_mut() {
            draft.op = self.book.op();
            if !self.send(drafts, stream, endpoint, draft).await {
                return;
            }
        }
        let mut over = self.over.clone();
        let mut at = tokio::time::Instant::now();
        while !(self.is_over() && waiting.is_empty()) {
            let room = waiting.len() < IN_FLIGHT && !self.is_over();
            tokio::select! { biased;
                answer = tokio::time::timeout(2 * WITHIN, answers.next()), if !waiting.is_empty() => {
                    let Ok(Ok(Some((seq, result)))) = answer else { return };
                    if self.answered(waiting, seq, result) == Then::Leave {
                        return;
                    }
                }
                () = tokio::time::sleep_until(at), if room => {
                    at = tokio::time::Instant::now() + self.pace;
                    *next += 1;
                    let draft = self.draft(*next);
                    waiting.push_back(draft.clone());
                    if !self.send(drafts, stream, endpoint, &draft).await {
                        return;
                    }
                }
                _ = over.changed() => {}
            }
        }
    }

    fn draft(&self, seq: u64) -> Waiting {
        let which = self.chance.below(self.topics.len() as u64);
        let topic = self.topics[usize::try_from(which).unwrap_or(0)].clone();
        let draft = format!("{}-{seq}", self.name);
        let mut text = format!("{draft} {topic} ");
        while text.len() < self.payload {
            text.push_str(&format!("{:016x}", self.chance.next_u64()));
        }
        Waiting {
            seq,
            op: self.book.op(),
            draft,
            topic,
            payload: text.into(),
            first_sent: now(),
        }
    }

    /// Records and sends a draft. Returns `false` if the stream is closed.
    async fn send(
        &self,
        drafts: &mpsc::Sender<StreamDraft>,
        stream: &str,
        endpoint: &str,
        draft: &Waiting,
    ) -> bool {
        let key = self.keys.then(|| draft.draft.clone());
        self.book.note(
            &self.name,
            Event::Publish {
                op: draft.op,
                draft: draft.draft.clone(),
                topic: draft.topic.to_string(),
                stream: stream.to_owned(),
                key: key.clone(),
                ack: AckLevel::Committed,
                hash: hash(&draft.payload),
                node: endpoint.to_owned(),
            },
        );
        let age = now().saturating_sub(draft.first_sent);
        let key_age_ms = match self.keys {
            true => u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            false => 0,
        };
        let sent = drafts.send(StreamDraft {
            seq: draft.seq,
            draft: Draft {
                topic: draft.topic.clone(),
                content: Content {
                    payload: draft.payload.clone(),
                    meta: Arc::new(Meta::default()),
                },
                key: key.and_then(|key| Key::new(key.into()).ok()),
                key_age_ms,
                ack: Ack::Committed,
                expect: None,
            },
            within: WITHIN,
            in_order: false,
        });
        sent.await.is_ok()
    }

    fn answered(
        &self,
        waiting: &mut VecDeque<Waiting>,
        seq: u64,
        result: Result<Receipt, CallError>,
    ) -> Then {
        let Some(at) = waiting.iter().position(|draft| draft.seq == seq) else {
            return Then::GoOn;
        };
        match result {
            Ok(receipt) => {
                if let Some(draft) = waiting.remove(at) {
                    self.acked(draft.op, &receipt);
                }
                Then::GoOn
            }
            Err(CallError::Refused(refusal)) if refusal.outcome == Outcome::NotPlaced => {
                let draft = &mut waiting[at];
                let op = std::mem::take(&mut draft.op);
                let code = refusal.code.as_str().to_owned();
                let outcome = "not_placed".to_owned();
                self.book
                    .note(&self.name, Event::Refused { op, code, outcome });
                // Abandon some drafts, to check that a refused draft is never delivered.
                if self.chance.below(2) == 0 {
                    waiting.remove(at);
                }
                Then::Leave
            }
            Err(why) => {
                self.unknown(&mut waiting[at], &why.to_string());
                Then::Leave
            }
        }
    }

    fn acked(&self, op: u64, receipt: &Receipt) {
        let position = receipt.position.unwrap_or_default();
        let class = match receipt.class {
            Class::Durable => "durable",
            Class::Ephemeral => "ephemeral",
        };
        let reached = match receipt.reached {
            receipt::Reached::None => Reached::None,
            receipt::Reached::Ephemeral => Reached::Ephemeral,
            receipt::Reached::Durable => Reached::Durable,
        };
        let event = Event::Acked {
            op,
            topic: receipt.topic.to_string(),
            epoch: position.epoch.0,
            offset: position.offset.0,
            class: class.to_owned(),
            reached,
            duplicate: receipt.duplicate,
        };
        self.book.note(&self.name, event);
    }

    fn unknown(&self, draft: &mut Waiting, why: &str) {
        let (op, why) = (std::mem::take(&mut draft.op), why.to_owned());
        if op != 0 {
            self.book.note(&self.name, Event::Unknown { op, why });
        }
    }
}

async fn open(endpoint: &str) -> Option<(mpsc::Sender<StreamDraft>, Answers)> {
    let connector = Arc::new(SimConnector);
    let client = PublicClient::connect(
        endpoint,
        connector,
        TaskTracker::new(),
        ClientSettings::default(),
    )?;
    let (drafts, rx) = mpsc::channel(IN_FLIGHT);
    let answers = client.publish_stream(rx).await.ok()?;
    Some((drafts, answers))
}
