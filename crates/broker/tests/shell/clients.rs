//! Test clients for a broker: a publisher and an edge, each on its own link.

use std::sync::Arc;

use fanfare_core::code::{Code, Outcome};
use fanfare_core::gap::{Page, Resumed, Since};
use fanfare_core::id::NodeId;
use fanfare_core::link::{
    Attach, AttachId, Attached, EdgeMessage, Ended, LeaderMessage, PageRequest, PublishReply,
    PublishRequest, ReadError, ResumeRequest, Run, Verdict,
};
use fanfare_core::message::Draft;
use fanfare_core::position::Position;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_core::testing::publish_request;
pub(crate) use fanfare_core::testing::{draft, keyed, resume_request as request};
use fanfare_rpc::batch::{Batches, batches};
use fanfare_rpc::peer::Peer;
use fanfare_rpc::topics::TopicCommand;
use futures_util::{StreamExt as _, stream};
use tokio::sync::mpsc;

use crate::world::{SHARD, with_timeout};

/// Polls a link in a task of its own, as the call from another node would, so that it makes progress
/// while the test does something else.
fn driven<T: Send + 'static>(link: Batches<T>, capacity: usize) -> mpsc::Receiver<T> {
    let (values, received) = mpsc::channel(capacity);
    fanfare_host::Tasks::default().spawn(async move {
        let mut link = link
            .flat_map(stream::iter)
            .take_until(values.closed())
            .boxed();
        while let Some(value) = link.next().await
            && values.send(value).await.is_ok()
        {}
    });
    received
}

/// A publish link with one stream.
pub(crate) struct Publisher {
    drafts: mpsc::Sender<PublishRequest>,
    responses: mpsc::Receiver<PublishReply>,
    pub(crate) run: u32,
    pub(crate) timeout_ms: u32,
    seq: u64,
}

impl Publisher {
    pub(crate) fn of(peer: &Arc<dyn Peer>) -> Self {
        let (drafts, received) = mpsc::channel(16);
        let responses = driven(peer.publish(batches(received, |_| 0)), 512);
        Self {
            drafts,
            responses,
            run: 1,
            timeout_ms: 20_000,
            seq: 0,
        }
    }

    /// Sends a draft without waiting for its verdict.
    pub(crate) async fn send(&mut self, draft: Draft) -> u64 {
        self.seq += 1;
        let request = PublishRequest {
            run: self.run,
            timeout_ms: self.timeout_ms,
            ..publish_request(self.seq, draft)
        };
        let sent = with_timeout("room in the link", self.drafts.send(request));
        sent.await.unwrap();
        self.seq
    }

    pub(crate) async fn next_response(&mut self) -> Option<PublishReply> {
        with_timeout("a verdict", self.responses.recv()).await
    }

    pub(crate) async fn publish(&mut self, draft: Draft) -> Verdict {
        let seq = self.send(draft).await;
        let response = self.next_response().await.expect("the link is open");
        assert_eq!(response.seq, seq);
        response.verdict
    }

    pub(crate) async fn publish_committed(&mut self, draft: Draft) -> Receipt {
        placed(self.publish(draft).await)
    }

    /// Publishes a message without a key, and returns its position.
    pub(crate) async fn commit(&mut self, topic: &str, text: &str) -> Position {
        let receipt = self.publish_committed(draft(topic, text)).await;
        receipt.position.unwrap()
    }

    /// Publishes the numbers below `count` one at a time, and returns the last position.
    pub(crate) async fn commit_numbers(&mut self, topic: &str, count: u64) -> Position {
        let mut last = Position::NONE;
        for n in 0..count {
            last = self.commit(topic, &n.to_string()).await;
        }
        last
    }

    /// Sends the numbers below `count` without waiting for their verdicts.
    pub(crate) async fn send_numbers(&mut self, topic: &str, count: u64) {
        for n in 0..count {
            self.send(draft(topic, n.to_string())).await;
        }
    }

    /// Stops sending. The drafts that were already sent are still answered.
    pub(crate) fn half_close(self) -> mpsc::Receiver<PublishReply> {
        self.responses
    }
}

pub(crate) fn placed(verdict: Verdict) -> Receipt {
    let Verdict::Placed(receipt) = verdict else {
        panic!("not placed: {verdict:?}")
    };
    receipt
}

pub(crate) fn refused(verdict: Verdict) -> Refusal {
    let Verdict::Refused(refusal) = verdict else {
        panic!("not refused: {verdict:?}")
    };
    refusal
}

/// Returns the code of a refusal, which must promise that the draft was not placed.
pub(crate) fn not_placed(verdict: Verdict) -> Code {
    let refusal = refused(verdict);
    assert_eq!(refusal.outcome, Outcome::NotPlaced, "{refusal:?}");
    refusal.code
}

/// A delivery link.
pub(crate) struct Edge {
    messages: mpsc::Sender<EdgeMessage>,
    incoming: mpsc::Receiver<LeaderMessage>,
    next: u64,
}

impl Edge {
    pub(crate) fn of(peer: &Arc<dyn Peer>) -> Self {
        let (messages, receiver) = mpsc::channel(16);
        let incoming = driven(peer.deliver(NodeId(9), receiver), 256);
        Self {
            messages,
            incoming,
            next: 0,
        }
    }

    pub(crate) async fn request(&mut self, topic: &str, after: Option<Position>) -> AttachId {
        self.next += 1;
        let id = AttachId(self.next);
        let attach = Attach {
            id,
            shard: SHARD,
            topic: topic.parse().unwrap(),
            after,
        };
        self.message(EdgeMessage::Attach(vec![attach])).await;
        id
    }

    pub(crate) async fn message(&self, message: EdgeMessage) {
        let sent = with_timeout("room in the link", self.messages.send(message));
        sent.await.unwrap();
    }

    /// Returns the next message that is not a digest.
    pub(crate) async fn recv(&mut self) -> LeaderMessage {
        // Digests arrive continuously, so the timeout covers the whole loop.
        with_timeout("a message from the leader", async {
            loop {
                let message = self.incoming.recv().await.expect("the link is open");
                if !matches!(message, LeaderMessage::Digest { .. }) {
                    return message;
                }
            }
        })
        .await
    }

    pub(crate) async fn digest(&mut self) -> (u64, u64) {
        loop {
            let message = with_timeout("a digest", self.incoming.recv()).await;
            if let LeaderMessage::Digest { count, sum, .. } = message.expect("the link is open") {
                return (count, sum);
            }
        }
    }

    pub(crate) async fn attach(&mut self, topic: &str, after: Option<Position>) -> Attached {
        let id = self.request(topic, after).await;
        let message = self.recv().await;
        let LeaderMessage::Attached(attached) = message else {
            panic!("not attached: {message:?}")
        };
        assert_eq!(attached.id, id);
        attached
    }

    /// Collects `count` payloads from the next runs, and checks that the runs are consecutive.
    pub(crate) async fn payloads(
        &mut self,
        mut at: Position,
        count: usize,
    ) -> (Position, Vec<String>) {
        let mut payloads = Vec::new();
        while payloads.len() < count {
            let message = self.recv().await;
            let LeaderMessage::Run(_, run, _) = message else {
                panic!("no run: {message:?}")
            };
            assert_eq!(run.after, at, "neither skipped nor repeated");
            payloads.extend(texts(&run));
            at = run.end();
            self.message(EdgeMessage::Credit(run.cost())).await;
        }
        (at, payloads)
    }

    pub(crate) async fn ended(&mut self) -> (AttachId, Ended) {
        loop {
            let message = self.recv().await;
            if let LeaderMessage::Ended(id, why) = message {
                return (id, why);
            }
            assert!(
                matches!(message, LeaderMessage::Run(..)),
                "not ended: {message:?}"
            );
        }
    }
}

pub(crate) fn texts(run: &Run) -> Vec<String> {
    let text = |m: &Arc<fanfare_core::message::Message>| {
        String::from_utf8(m.content.payload.to_vec()).unwrap()
    };
    run.messages.iter().map(text).collect()
}

/// Returns the code of a read that was refused.
pub(crate) fn code(error: ReadError) -> Code {
    match error {
        ReadError::Refused(refusal) => refusal.code,
        ReadError::Reroute(to) => panic!("sent to {to:?}"),
    }
}

/// Deletes a topic, whatever its epoch.
pub(crate) async fn delete(peer: &Arc<dyn Peer>, topic: &str) {
    let (name, epoch) = (topic.parse().unwrap(), None);
    let deleted = peer.topics(SHARD, TopicCommand::Delete { name, epoch });
    with_timeout("the deletion", deleted).await.unwrap();
}

pub(crate) async fn resume_from(
    peer: &Arc<dyn Peer>,
    request: ResumeRequest,
    wait_ms: u32,
) -> Result<Resumed, ReadError> {
    let responses = peer.resume_from(SHARD, vec![request], wait_ms);
    with_timeout("a resume", responses).await.pop().unwrap()
}

/// Resumes a topic without waiting for its head to advance.
pub(crate) async fn resume(peer: &Arc<dyn Peer>, topic: &str, since: Since) -> Resumed {
    resume_from(peer, request(topic, since), 0).await.unwrap()
}

/// Reads the first page of the stream that `within` belongs to, from the node's own replica.
pub(crate) async fn first_page(peer: &Arc<dyn Peer>, topic: &str, within: Position) -> Page {
    let start = Position::new(within.epoch.0, 0);
    page(peer, topic, start, false).await.unwrap()
}

pub(crate) async fn page(
    peer: &Arc<dyn Peer>,
    topic: &str,
    after: Position,
    leader: bool,
) -> Result<Page, ReadError> {
    let topic = topic.parse().unwrap();
    let request = PageRequest {
        shard: SHARD,
        topic,
        after,
        limit: 100,
        bytes: 1 << 20,
        leader,
    };
    with_timeout("a page", peer.page(request)).await
}
