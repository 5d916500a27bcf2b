use fanfare_core::position::Position;
use fanfare_host::RealClock;
use tokio_util::task::TaskTracker;

use super::*;

/// Shards that accept requests but never respond.
#[derive(Default)]
struct StalledShards {
    requests: Mutex<Vec<AttachRequest>>,
    detached: Mutex<Vec<AttachId>>,
}

impl Shards for StalledShards {
    fn attach(&self, _: &Arc<DeliveryLink>, request: AttachRequest) {
        self.requests.lock().push(request);
    }

    fn detach(&self, _: LinkId, _: ShardId, gone: Vec<(TopicName, AttachId)>) {
        let ids = gone.into_iter().map(|(_, id)| id);
        self.detached.lock().extend(ids);
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_attach_requests_do_not_block_other_messages() {
    let (tasks, closed) = (TaskTracker::new(), CancellationToken::new());
    let link = Arc::new(DeliveryLink::new(LinkId(1), NodeId(2), closed.clone()));
    let shards = Arc::new(StalledShards::default());
    let (edge, messages) = mpsc::channel(4);
    tasks.spawn(
        link.clone()
            .read(messages, shards.clone(), Tenants::default),
    );
    let requests = (0..=MAX_REQUESTS as u64).map(|id| Attach {
        id: AttachId(id),
        shard: ShardId(0),
        topic: "news".parse().unwrap(),
        after: Some(Position::NONE),
    });
    edge.send(EdgeMessage::Attach(requests.collect()))
        .await
        .unwrap();
    let last = AttachId(MAX_REQUESTS as u64);
    edge.send(EdgeMessage::Detach(vec![last])).await.unwrap();
    let received = async {
        while !shards.detached.lock().contains(&last) {
            RealClock::new().sleep(Duration::from_millis(1)).await;
        }
    };
    let received = tokio::time::timeout(Duration::from_secs(10), received).await;
    assert!(
        received.is_ok(),
        "the message is blocked by pending attach requests"
    );
    assert_eq!(shards.requests.lock().len(), MAX_REQUESTS);
    closed.cancel();
}
