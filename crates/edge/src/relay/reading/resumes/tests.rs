//! Checks when shared calls start, and which requests they serve.

use super::*;
use crate::relay::reading::READY_TIMEOUT;
use crate::testing::Fixture;

/// Clients that poll one topic at its head.
struct Clients {
    calls: Arc<ResumeCalls>,
    target: Target,
    topic: TopicName,
    at: Position,
}

impl Clients {
    fn new(fixture: &Fixture) -> Self {
        let at = fixture.cluster.publish("news", "1");
        let topic: TopicName = "news".parse().unwrap();
        let state = &fixture.edge.sessions.common().state;
        let shard = state.directory.shard_of(&topic).unwrap();
        Self {
            calls: ResumeCalls::new(Arc::clone(state), READY_TIMEOUT),
            target: (shard, state.directory.leader(shard).unwrap()),
            topic,
            at,
        }
    }

    fn join(&self, on_delay: OnDelay) -> PendingResume {
        let (shard, node) = self.target;
        self.calls
            .join(shard, node, &self.request(true), self.at, on_delay)
    }

    fn request(&self, poll: bool) -> ResumeRequest {
        ResumeRequest {
            topic: self.topic.clone(),
            since: Since::After(self.at),
            poll,
            min_position: None,
        }
    }

    /// Sends `count` polls at once, and returns the time until all have a response.
    async fn poll(&self, count: usize) -> Duration {
        let clock = &self.calls.state.deps.clock;
        let began = clock.now();
        for response in join_all((0..count).map(|_| self.join(OnDelay::GiveUp))).await {
            response.unwrap().unwrap();
        }
        clock.now() - began
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_call_is_followed_by_the_next_as_soon_as_its_clients_are_back() {
    let fixture = Fixture::start().await;
    let clients = Clients::new(&fixture);
    assert_eq!(clients.poll(BUSY_REQUESTS).await, Duration::ZERO);
    assert_eq!(clients.poll(BUSY_REQUESTS).await, Duration::ZERO);

    let (before, _) = fixture.cluster.reads();
    let late = async {
        let clock = &clients.calls.state.deps.clock;
        clock.sleep(Duration::from_millis(2)).await;
        clients.poll(1).await
    };
    let (_, late) = tokio::join!(clients.poll(BUSY_REQUESTS - 1), late);
    assert_eq!(late, Duration::ZERO);
    assert_eq!(fixture.cluster.reads().0 - before, 1);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_the_call_after_a_busy_one_waits_for_clients_that_do_not_return() {
    let fixture = Fixture::start().await;
    let clients = Clients::new(&fixture);
    clients.poll(BUSY_REQUESTS).await;
    assert_eq!(clients.poll(1).await, MAX_PAUSE);
    assert_eq!(clients.poll(1).await, Duration::ZERO);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_releases_only_the_polls_that_give_up() {
    let fixture = Fixture::start().await;
    let clients = Clients::new(&fixture);
    fixture.cluster.mute(clients.target.1);
    let clock = &clients.calls.state.deps.clock;
    let began = clock.now();
    let (patient, first) = (clients.join(OnDelay::Wait), clients.join(OnDelay::GiveUp));
    assert!(first.await.is_err());
    assert_eq!(clock.now() - began, MAX_DELAY);
    // This poll waits for the next call, which has not started.
    assert!(clients.join(OnDelay::GiveUp).await.is_err());
    assert_eq!(clock.now() - began, 2 * MAX_DELAY);
    assert!(patient.await.is_err());
    assert_eq!(clock.now() - began, READY_TIMEOUT);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn sessions_and_polls_that_return_together_get_from_one_call_what_each_would_get_alone() {
    let fixture = Fixture::start().await;
    let mut clients = Clients::new(&fixture);
    let mut requests = Vec::new();
    for text in ["2", "3", "4"] {
        requests.extend([false, true, false].map(|poll| clients.request(poll)));
        clients.at = fixture.cluster.publish("news", text);
    }
    let (reading, (before, _)) = (fixture.edge.sessions.reading(), fixture.cluster.reads());
    let ask = |request| reading.resume_from(request, Duration::ZERO);
    let together = join_all(requests.iter().cloned().map(ask)).await;
    let asked = fixture.cluster.reads().0 - before;
    assert_eq!(asked, 6, "a call has each distinct request once");

    let (shard, leader) = clients.target;
    let leader = clients.calls.state.directory.peer(leader).unwrap();
    for (request, shared) in requests.into_iter().zip(together) {
        let alone = leader.resume_from(shard, vec![request], 0).await.remove(0);
        assert_eq!(shared.unwrap(), alone.unwrap());
    }
    fixture.close().await;
}
