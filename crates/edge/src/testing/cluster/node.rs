//! A node of the cluster in memory, as edges call it.

use super::*;

/// One node, as edges see it.
pub(super) struct FakeNode {
    pub(super) node: NodeId,
    pub(super) cluster: FakeCluster,
}

impl Peer for FakeNode {
    fn publish(&self, mut drafts: mpsc::Receiver<PublishRequest>) -> mpsc::Receiver<PublishAnswer> {
        let (answers, receiver) = mpsc::channel(64);
        let (cluster, node) = (self.cluster.clone(), self.node);
        let tracker = cluster.with(|inner| inner.tracker.clone());
        tracker.spawn(async move {
            while let Some(PublishRequest { seq, draft, .. }) = drafts.recv().await {
                let verdict = cluster.with(|inner| {
                    if inner.lead.leader != Some(node) {
                        return Verdict::Reroute(inner.lead);
                    }
                    let topic = draft.topic.clone();
                    Verdict::Placed(Receipt {
                        topic,
                        position: Some(inner.place(vec![draft])),
                        class: Class::Durable,
                        reached: Reached::Durable,
                        duplicate: false,
                        dedup_remaining_ms: None,
                    })
                });
                if answers.send(PublishAnswer { seq, verdict }).await.is_err() {
                    return;
                }
            }
        });
        receiver
    }

    fn deliver(
        &self,
        _edge: NodeId,
        mut messages: mpsc::Receiver<EdgeMessage>,
    ) -> mpsc::Receiver<LeaderMessage> {
        let (to, receiver) = mpsc::channel(8);
        let (news, cut) = (Arc::new(Notify::new()), CancellationToken::new());
        let hush = CancellationToken::new();
        let (link, tracker) = self.cluster.with(|inner| {
            inner.next_link += 1;
            let link = LinkId(inner.next_link);
            let outbox = Outbox::default();
            let row = Link {
                node: self.node,
                outbox,
                news: news.clone(),
                cut: cut.clone(),
                hush: hush.clone(),
            };
            inner.links.insert(link, row);
            (link, inner.tracker.clone())
        });
        let cluster = self.cluster.clone();
        tracker.spawn(async move {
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
                        Some(message) => cluster.with(|inner| inner.hear(link, message)),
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
        receiver
    }

    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        _wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        let crashes = self.cluster.with(|inner| {
            let left = inner.crashes;
            inner.crashes = left.saturating_sub(1);
            left > 0
        });
        if crashes {
            let soon = tokio::time::sleep(Duration::from_millis(100));
            return soon.map(|()| panic!("as the test wants it")).boxed();
        }
        let answers = self.cluster.with(|inner| {
            inner.stands += requests.len();
            if inner.mute.contains(&self.node) {
                return None;
            }
            let answer = |request: &ResumeRequest| {
                let state = inner.reads(self.node, shard)?;
                let ResumeRequest {
                    topic,
                    since,
                    poll,
                    min_position,
                } = request;
                let resumed = state
                    .resume_from(topic, *since, *poll, inner.lead.term)
                    .map_err(unread)?;
                match min_position {
                    Some(least) if resumed.head < *least => {
                        let refusal = Refusal::new(Code::NotReady, "below `min_position`");
                        Err(ReadError::Refused(refusal))
                    }
                    Some(_) | None => Ok(resumed),
                }
            };
            Some(requests.iter().map(answer).collect())
        });
        match answers {
            Some(answers) => std::future::ready(answers).boxed(),
            None => std::future::pending().boxed(),
        }
    }

    fn look(&self, shard: ShardId, request: &ResumeRequest) -> Option<Resumed> {
        self.cluster.with(|inner| {
            let state = inner.reads(self.node, shard).ok()?;
            let (since, term) = (request.since, inner.lead.term);
            state
                .resume_from(&request.topic, since, request.poll, term)
                .ok()
        })
    }

    fn page(&self, request: PageRequest) -> BoxFuture<'static, Result<Page, ReadError>> {
        let page = self.cluster.with(|inner| {
            inner.pages += 1;
            let PageRequest {
                shard,
                topic,
                after,
                limit,
                bytes,
                leader,
            } = request;
            if leader {
                inner.reads(self.node, shard)?;
            }
            inner.shards[&shard]
                .page(&topic, after, limit, bytes)
                .map_err(unread)
        });
        std::future::ready(page).boxed()
    }

    fn leader(&self, _shard: ShardId) -> BoxFuture<'static, Redirect> {
        std::future::ready(self.cluster.with(|inner| inner.lead)).boxed()
    }

    fn topics(
        &self,
        _shard: ShardId,
        _command: TopicCommand,
    ) -> BoxFuture<'static, Result<Vec<TopicRow>, ReadError>> {
        let refusal = Refusal::new(Code::NotReady, "this cluster is for readers");
        std::future::ready(Err(ReadError::Refused(refusal))).boxed()
    }

    fn weigh(
        &self,
        _shard: ShardId,
        _change: RuleChange,
    ) -> BoxFuture<'static, Result<Toll, ReadError>> {
        let refusal = Refusal::new(Code::NotReady, "this cluster is for readers");
        std::future::ready(Err(ReadError::Refused(refusal))).boxed()
    }
}
