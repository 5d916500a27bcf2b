//! One node of the fake cluster, as an edge calls it.

use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, Matches, ShardPlace};
use fanfare_core::state::{State, StateRequest};
use fanfare_rpc::batch::{Batches, batches};
use futures_util::{StreamExt as _, stream};

use super::*;

pub(super) struct FakeNode {
    pub(super) node: NodeId,
    pub(super) cluster: FakeCluster,
}

/// The current run of each stream and shard on a publish link, and whether it has been rerouted.
type Runs = BTreeMap<(u64, ShardId), (u32, bool)>;

impl Inner {
    fn on_publish(
        &mut self,
        node: NodeId,
        runs: &mut Runs,
        request: PublishRequest,
    ) -> Option<Verdict> {
        self.received += 1;
        if request.draft.key.is_some() {
            self.key_age = Duration::from_millis(request.draft.key_age_ms);
        }
        if self.deposed.leader == Some(node) {
            let refusal = Refusal::for_publish(Code::NoQuorum, "the disk hangs");
            return Some(Verdict::Refused(refusal));
        }
        let (run, rerouted) = runs.entry((request.stream, request.shard)).or_default();
        assert!(request.run >= *run, "runs only grow");
        if request.run > *run {
            (*run, *rerouted) = (request.run, false);
        }
        // After one message of a run was rerouted, the later ones must not overtake it.
        *rerouted |= self.lead.leader != Some(node);
        if *rerouted {
            return Some(Verdict::Reroute(self.lead));
        }
        match self.behavior.clone() {
            LeaderBehavior::Serve => Some(self.place(vec![request.draft])),
            LeaderBehavior::ApplySilently => {
                self.place(vec![request.draft]);
                None
            }
            LeaderBehavior::Ignore => None,
            LeaderBehavior::Refuse(refusal) => Some(Verdict::Refused(refusal)),
        }
    }
}

fn respond_unless<T: Send + 'static>(is_silent: bool, response: T) -> BoxFuture<'static, T> {
    match is_silent {
        true => std::future::pending().boxed(),
        false => std::future::ready(response).boxed(),
    }
}

impl Peer for FakeNode {
    fn follow(&self, updates: mpsc::Receiver<FollowUpdate>) -> mpsc::Receiver<Followed> {
        self.cluster.follow(self.node, updates)
    }

    fn matching(&self, request: MatchRequest) -> BoxFuture<'static, Result<Matches, ReadError>> {
        self.cluster.matching(request)
    }

    fn heads(
        &self,
        shards: Vec<ShardId>,
    ) -> BoxFuture<'static, Vec<Result<ShardPlace, ReadError>>> {
        self.cluster.heads(self.node, shards)
    }

    /// Offers the local fast path for the topics `live.*`.
    fn place(&self, _shard: ShardId, draft: &Draft) -> Option<Receipt> {
        let is_live = draft.topic.as_str().starts_with("live.");
        self.cluster.with(|inner| {
            let leads = inner.lead.leader == Some(self.node);
            let serves = matches!(inner.behavior, LeaderBehavior::Serve);
            match (is_live && leads && serves).then(|| inner.place(vec![draft.clone()]))? {
                Verdict::Placed(receipt) => Some(receipt),
                Verdict::Refused(_) | Verdict::Reroute(_) => None,
            }
        })
    }

    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
        let mut drafts = drafts.flat_map(stream::iter);
        let (responses, receiver) = mpsc::channel(1_024);
        let (cluster, node) = (self.cluster.clone(), self.node);
        let (cut, hush) = cluster.with(|inner| (inner.cut.clone(), inner.hush.clone()));
        let tracker = cluster.with(|inner| inner.tracker.clone());
        tracker.spawn(cut.run_until_cancelled_owned(async move {
            let mut runs = Runs::new();
            while let Some(request) = drafts.next().await {
                let seq = request.seq;
                if !hush.is_cancelled()
                    && let Some(verdict) =
                        cluster.with(|inner| inner.on_publish(node, &mut runs, request))
                {
                    responses.send(PublishReply { seq, verdict }).await.ok();
                }
            }
        }));
        batches(receiver, |_| 0)
    }

    fn deliver(
        &self,
        _edge: NodeId,
        mut messages: mpsc::Receiver<EdgeMessage>,
    ) -> Batches<LeaderMessage> {
        let (to, receiver) = mpsc::channel(8);
        let news = Arc::new(Notify::new());
        let mut inner = self.cluster.0.lock();
        let (cut, hush) = (inner.cut.clone(), inner.hush.clone());
        inner.next_link += 1;
        let link = LinkId(inner.next_link);
        let row = Link {
            node: self.node,
            queue: SendQueue::default(),
            news: news.clone(),
        };
        inner.links.insert(link, row);
        let cluster = self.cluster.clone();
        inner.tracker.spawn(async move {
            let mut second = tokio::time::interval(Duration::from_secs(1));
            loop {
                if hush.is_cancelled() {
                    to.closed().await;
                    break;
                }
                while let Some(message) = cluster.with(|inner| inner.next_message(link)) {
                    if to.send(message).await.is_err() {
                        break;
                    }
                }
                tokio::select! {
                    biased;
                    () = cut.cancelled() => break,
                    () = hush.cancelled() => {}
                    message = messages.recv() => match message {
                        Some(message) => cluster.with(|inner| inner.receive(link, message)),
                        None => break,
                    },
                    () = news.notified() => {}
                    _ = second.tick() => {
                        for digest in cluster.with(|inner| inner.digests(link)) {
                            if to.send(digest).await.is_err() {
                                break;
                            }
                        }
                    }
                }
            }
            cluster.with(|inner| {
                inner.links.remove(&link);
                inner
                    .listeners
                    .values_mut()
                    .for_each(|listeners| listeners.unlink(link));
            });
        });
        batches(receiver, |_| 0)
    }

    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        self.cluster.with(|inner| {
            if std::mem::take(&mut inner.crashes) {
                let soon = tokio::time::sleep(Duration::from_millis(100));
                return soon.map(|()| panic!("failure injected by a test")).boxed();
            }
            inner.resumes += requests.len();
            let resume = |request| inner.resume(self.node, shard, request);
            let mut responses = Vec::from_iter(requests.iter().map(resume));
            let is_slow = |one: &ResumeRequest| inner.slow.as_ref() == Some(&one.topic);
            let Some(slow) = requests.iter().position(is_slow) else {
                return respond_unless(inner.mute.contains(&self.node), responses);
            };
            let mut time = Duration::from_secs(1);
            if wait_ms > 0 {
                time = Duration::from_millis(wait_ms.into());
                responses[slow] = Err(ReadError::Reroute(inner.lead));
            }
            tokio::time::sleep(time).map(|()| responses).boxed()
        })
    }

    fn try_resume(&self, shard: ShardId, request: &ResumeRequest) -> Option<Resumed> {
        let inner = self.cluster.0.lock();
        let responds = !inner.mute.contains(&self.node);
        responds.then(|| inner.resume(self.node, shard, request).ok())?
    }

    fn page(&self, request: PageRequest) -> BoxFuture<'static, Result<Page, ReadError>> {
        let page = self.cluster.with(|inner| {
            inner.pages += 1;
            if request.leader {
                inner.reads(self.node, request.shard)?;
            }
            let shard = &inner.shards[&request.shard];
            let page = shard.page(&request.topic, request.after, request.limit, request.bytes);
            let page = page.map_err(unread)?;
            inner
                .replicas
                .serve(self.node, &request.topic, request.after, page)
        });
        std::future::ready(page).boxed()
    }

    fn state(
        &self,
        shard: ShardId,
        request: StateRequest,
    ) -> BoxFuture<'static, Result<State, ReadError>> {
        self.cluster.with(|inner| {
            let state = inner.state(self.node, shard, &request);
            respond_unless(inner.mute.contains(&self.node), state)
        })
    }

    fn leader(&self, _shard: ShardId) -> BoxFuture<'static, Redirect> {
        let mut inner = self.cluster.0.lock();
        inner.leader_requests += 1;
        let (is_mute, lead) = (inner.mute.contains(&self.node), inner.lead);
        match inner.deposed.leader {
            Some(deposed) if deposed == self.node => respond_unless(is_mute, inner.deposed),
            Some(_) => tokio::time::sleep(Duration::from_millis(100))
                .then(move |()| respond_unless(is_mute, lead))
                .boxed(),
            None => respond_unless(is_mute, lead),
        }
    }

    fn topics(
        &self,
        shard: ShardId,
        command: TopicCommand,
    ) -> BoxFuture<'static, Result<Vec<TopicRow>, ReadError>> {
        self.cluster.with(|inner| {
            let leads = inner.reads(self.node, shard).map(drop);
            let result = leads.and_then(|()| inner.administer(shard, command));
            let is_silent = matches!(inner.behavior, LeaderBehavior::ApplySilently);
            respond_unless(is_silent, result)
        })
    }

    fn preview(
        &self,
        shard: ShardId,
        change: Preview,
    ) -> BoxFuture<'static, Result<RuleReport, ReadError>> {
        let result = self.cluster.with(|inner| {
            inner.reads(self.node, shard)?;
            Ok(inner.preview(shard, &change).into())
        });
        std::future::ready(result).boxed()
    }
}
