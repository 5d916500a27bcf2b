//! A cluster in memory for tests of readers: core's shard and its leader's end of attachments,
//! without a log. All nodes see one state; who leads it, and what links lose, is a test's word.

mod node;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::attach::{LinkId, Listener, Listeners, Notice, Outbox};
use fanfare_core::code::Code;
use fanfare_core::gap::{Page, Resumed, Since};
use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::link::{
    Attach, EdgeMessage, Ended, LeaderMessage, PageRequest, PublishAnswer, PublishRequest,
    ReadError, Redirect, ResumeRequest, Verdict,
};
use fanfare_core::message::{Ack, Content, Draft, Meta};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::{Reached, Receipt, Refusal};
use fanfare_core::rule::{Class, RuleTable};
use fanfare_core::shard::{
    At, Batch, Command, DraftOutcome, Effects, Entry, Outcome, RuleChange, Secret, Shard, Toll,
};
use fanfare_host::Tasks;
use fanfare_rpc::peer::{Peer, Peers};
use fanfare_rpc::topics::{TopicCommand, TopicRow};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use crate::testing::NODES;

use node::FakeNode;

/// What a test does with the cluster. Clones share it.
#[derive(Clone)]
pub struct FakeCluster(Arc<Mutex<Inner>>);

struct Inner {
    shards: BTreeMap<ShardId, Shard>,
    index: u64,
    lead: Redirect,
    listeners: BTreeMap<TopicName, Listeners>,
    links: BTreeMap<LinkId, Link>,
    next_link: u64,
    /// Runs that are lost on their way.
    lose: usize,
    lost: usize,
    /// Attachments that were asked for, by topic.
    asked: Vec<(NodeId, TopicName, Option<Position>)>,
    stands: usize,
    pages: usize,
    /// Nodes that say nothing to readers.
    mute: Vec<NodeId>,
    /// Who answers for a topic's resume answer fails at it so many times more, a little later.
    crashes: usize,
    /// Topics whose attachments get no answer.
    ignored: Vec<TopicName>,
    tracker: Tasks,
}

struct Link {
    node: NodeId,
    outbox: Outbox,
    news: Arc<Notify>,
    cut: CancellationToken,
    hush: CancellationToken,
}

impl FakeCluster {
    pub(super) fn new() -> Self {
        let mut inner = Inner {
            shards: (0..2).map(|id| (ShardId(id), Shard::new(2))).collect(),
            index: 0,
            lead: Redirect {
                leader: Some(NODES[0]),
                term: Term(1),
            },
            listeners: BTreeMap::new(),
            links: BTreeMap::new(),
            next_link: 0,
            lose: 0,
            lost: 0,
            asked: Vec::new(),
            stands: 0,
            pages: 0,
            mute: Vec::new(),
            crashes: 0,
            ignored: Vec::new(),
            tracker: Tasks::default(),
        };
        for shard in [ShardId(0), ShardId(1)] {
            let begin = Command::Begin {
                epoch_counter: 100,
                secret: Secret([7; 32]),
                level: fanfare_core::level::KNOWN,
            };
            inner.apply(shard, begin);
        }
        Self(Arc::new(Mutex::new(inner)))
    }

    fn with<T>(&self, act: impl FnOnce(&mut Inner) -> T) -> T {
        act(&mut self.0.lock())
    }

    /// Places one message; returns its position.
    pub fn publish(&self, topic: &str, payload: &str) -> Position {
        self.publish_all(topic, &[payload])
    }

    /// Places messages as one batch; returns the last position.
    pub fn publish_all(&self, topic: &str, payloads: &[&str]) -> Position {
        self.publish_as(topic, "text/plain", payloads)
    }

    /// Places messages of a type as one batch; returns the last position.
    pub fn publish_as(&self, topic: &str, kind: &str, payloads: &[&str]) -> Position {
        let draft = |payload: &&str| Draft {
            topic: topic.parse().unwrap(),
            content: Content {
                payload: bytes::Bytes::copy_from_slice(payload.as_bytes()),
                meta: Arc::new(Meta {
                    content_type: kind.parse().unwrap(),
                    ..Meta::default()
                }),
            },
            key: None,
            key_age_ms: 0,
            ack: Ack::Committed,
            expect: None,
        };
        let drafts = payloads.iter().map(draft).collect();
        self.with(|inner| inner.place(drafts))
    }

    /// Applies a command to the shard of a topic.
    pub fn command(&self, topic: &str, command: Command) {
        let shard = topic.parse::<TopicName>().unwrap().shard(2);
        self.with(|inner| inner.apply(shard, command));
    }

    /// An hour of running time passes.
    pub fn pass_an_hour(&self) {
        for shard in [ShardId(0), ShardId(1)] {
            self.with(|inner| inner.later(shard, 3_600_000, Command::Tick));
        }
    }

    /// Deletes a topic.
    pub fn delete(&self, topic: &str) {
        let name = topic.parse().unwrap();
        self.command(
            topic,
            Command::Delete {
                topic: name,
                epoch: None,
            },
        );
    }

    /// Sets the rules of all topics.
    pub fn rules(&self, table: &RuleTable) {
        for shard in [ShardId(0), ShardId(1)] {
            self.with(|inner| inner.apply(shard, Command::SetRules(table.clone())));
        }
        // Edges learn of it when they attach again.
        self.with(|inner| inner.end_all(&Ended::StreamEnded));
    }

    /// Another node leads from now on; the old one sends its edges there. `None`: nobody.
    pub fn elect(&self, leader: Option<NodeId>) {
        self.with(|inner| {
            inner.lead = Redirect {
                leader,
                term: Term(inner.lead.term.0 + 1),
            };
            inner.end_all(&Ended::NotLeader(inner.lead));
        });
    }

    /// Another node leads from now on, and the old one does not hear of it.
    pub fn usurp(&self, leader: NodeId) -> Redirect {
        self.with(|inner| {
            inner.lead = Redirect {
                leader: Some(leader),
                term: Term(inner.lead.term.0 + 1),
            };
            inner.lead
        })
    }

    /// Breaks all delivery links.
    pub fn cut(&self) {
        self.with(|inner| inner.links.values().for_each(|link| link.cut.cancel()));
    }

    /// On the links that are there now nothing is said or heard any more, and none of them ends.
    pub fn hush(&self) {
        self.with(|inner| inner.links.values().for_each(|link| link.hush.cancel()));
    }

    /// So many runs get lost on their way.
    pub fn lose_runs(&self, count: usize) {
        self.with(|inner| inner.lose = count);
    }

    /// How many runs were lost.
    pub fn lost(&self) -> usize {
        self.with(|inner| inner.lost)
    }

    /// A node says nothing to readers any more.
    pub fn mute(&self, node: NodeId) {
        self.with(|inner| inner.mute.push(node));
    }

    /// The next question for a resume answer ends in a panic of whoever asks.
    pub fn crash(&self) {
        self.with(|inner| inner.crashes += 1);
    }

    /// Attachments of a topic get no answer any more.
    pub fn ignore(&self, topic: &str) {
        self.with(|inner| inner.ignored.push(topic.parse().unwrap()));
    }

    pub fn attachments(&self) -> usize {
        self.with(|inner| inner.listeners.values().map(Listeners::len).sum())
    }

    /// Attachments that were asked for: where, and from which position.
    pub fn asked(&self) -> Vec<(NodeId, TopicName, Option<Position>)> {
        self.with(|inner| inner.asked.clone())
    }

    /// How many resume answers, and how many pages, were asked for.
    pub fn reads(&self) -> (usize, usize) {
        self.with(|inner| (inner.stands, inner.pages))
    }
}

impl Inner {
    fn apply(&mut self, shard: ShardId, command: Command) -> Outcome {
        self.later(shard, 0, command)
    }

    fn later(&mut self, shard: ShardId, ms: u64, command: Command) -> Outcome {
        self.index += 1;
        let at = At {
            term: self.lead.term,
            index: self.index,
        };
        let row = self.shards.get_mut(&shard).unwrap();
        let running_ms = row.running_ms() + ms;
        let (outcome, effects) = row.apply(
            at,
            &Entry {
                running_ms,
                command,
            },
        );
        self.pass_on(effects);
        outcome
    }

    fn pass_on(&mut self, effects: Effects) {
        let mut notices = Vec::new();
        for (topic, messages) in effects.placed {
            if let Some(listeners) = self.listeners.get_mut(&topic) {
                notices.extend(listeners.offer(&messages));
            }
        }
        for (topic, _) in effects.deleted {
            if let Some(listeners) = self.listeners.get_mut(&topic) {
                notices.extend(listeners.end_all(&Ended::StreamEnded));
            }
        }
        self.tell(notices);
    }

    fn place(&mut self, drafts: Vec<Draft>) -> Position {
        let shard = drafts[0].topic.shard(2);
        let batch = Batch {
            wall_ms: 1_772_360_130_123,
            drafts,
        };
        let Outcome::Placed(outcomes) = self.apply(shard, Command::Place(batch)) else {
            panic!("a batch ends in fates")
        };
        match outcomes.last() {
            Some(DraftOutcome::Placed { position, .. }) => *position,
            other => panic!("not placed: {other:?}"),
        }
    }

    /// Ends all attachments.
    fn end_all(&mut self, why: &Ended) {
        let all = self.listeners.values_mut();
        let notices = all.flat_map(|listeners| listeners.end_all(why)).collect();
        self.tell(notices);
    }

    fn tell(&mut self, notices: Vec<Notice>) {
        for one in notices {
            let (Notice::Run(who, _) | Notice::Ended(who, _)) = &one;
            let who = *who;
            let Some(link) = self.links.get_mut(&who.link) else {
                continue;
            };
            match one {
                Notice::Run(_, run) => {
                    let _over = link.outbox.run(who.id, run, Duration::ZERO);
                }
                Notice::Ended(_, why) => link.outbox.end(who.id, why),
            }
            link.news.notify_one();
        }
    }

    fn hear(&mut self, link: LinkId, messages: EdgeMessage) {
        let node = self.links[&link].node;
        match messages {
            EdgeMessage::Attach(requests) => {
                for Attach {
                    id,
                    shard,
                    topic,
                    after,
                } in requests
                {
                    self.asked.push((node, topic.clone(), after));
                    if self.ignored.contains(&topic) {
                        continue;
                    }
                    let outbox_of =
                        |links: &mut BTreeMap<LinkId, Link>| links.remove(&link).unwrap();
                    let mut row = outbox_of(&mut self.links);
                    if self.lead.leader == Some(node) {
                        let state = &self.shards[&shard];
                        let now = state
                            .resume_from(&topic, Since::Latest, false, self.lead.term)
                            .unwrap();
                        let (limit, bytes) = Listeners::CATCH_UP;
                        let page = after.map(|at| state.page(&topic, at, limit, bytes).unwrap());
                        let listeners = self.listeners.entry(topic.clone()).or_default();
                        let attached = listeners.attach(Listener { link, id }, after, &now, page);
                        row.outbox.attached(shard, topic.hash64(), attached);
                    } else {
                        row.outbox.end(id, Ended::NotLeader(self.lead));
                    }
                    self.links.insert(link, row);
                }
            }
            EdgeMessage::Detach(ids) => {
                for id in ids {
                    self.links.get_mut(&link).unwrap().outbox.detach(id);
                    for listeners in self.listeners.values_mut() {
                        listeners.detach(Listener { link, id });
                    }
                }
            }
            EdgeMessage::Credit(bytes) => self.links.get_mut(&link).unwrap().outbox.credit(bytes),
        }
        self.links[&link].news.notify_one();
    }

    fn next_message(&mut self, link: LinkId) -> Option<LeaderMessage> {
        loop {
            let message = self.links.get_mut(&link)?.outbox.next_message()?;
            if matches!(message, LeaderMessage::Run(..)) && self.lose > 0 {
                self.lose -= 1;
                self.lost += 1;
                continue;
            }
            return Some(message);
        }
    }

    fn digests(&self, link: LinkId) -> Vec<LeaderMessage> {
        self.links
            .get(&link)
            .map(|link| link.outbox.digests().collect())
            .unwrap_or_default()
    }

    fn reads(&self, node: NodeId, shard: ShardId) -> Result<&Shard, ReadError> {
        if self.lead.leader == Some(node) {
            Ok(&self.shards[&shard])
        } else {
            Err(ReadError::Reroute(self.lead))
        }
    }
}

/// Returns another topic of the same shard.
pub fn neighbour(topic: &str) -> String {
    let home = |name: &str| name.parse::<TopicName>().unwrap().shard(2);
    let mut names = (0..20).map(|n| format!("other.{n}"));
    names.find(|name| home(name) == home(topic)).unwrap()
}

fn unread(why: fanfare_core::shard::Unreadable) -> ReadError {
    let code = match why {
        fanfare_core::shard::Unreadable::TopicNotFound => Code::TopicNotFound,
        fanfare_core::shard::Unreadable::Ephemeral | fanfare_core::shard::Unreadable::NotBegun => {
            Code::NotReady
        }
    };
    ReadError::Refused(Refusal::new(code, why.to_string()))
}

impl Peers for FakeCluster {
    fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>> {
        let fake = FakeNode {
            node,
            cluster: self.clone(),
        };
        NODES
            .contains(&node)
            .then(|| Arc::new(fake) as Arc<dyn Peer>)
    }
}
