//! Makes a fixture refuse some messages, or keep them waiting.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::quota::{Quota, QuotaLimit};
use fanfare_core::receipt::Refusal;
use fanfare_core::testing::{draft, limits};
use fanfare_edge::auth::Client;
use fanfare_edge::testing::LeaderBehavior;
use fanfare_host::within;
use futures_util::FutureExt as _;

use super::Fixture;

impl Fixture {
    /// Allows a tenant this many messages per second, and twice as many at once.
    pub(crate) fn limit_rate(&self, tenant: &str, per_second: u64) {
        let quota = Quota {
            pattern: tenant.parse().unwrap(),
            limits: limits(None, None, Some(QuotaLimit::Max(per_second))),
        };
        self.view.send_modify(|view| {
            let quotas = Arc::make_mut(&mut Arc::make_mut(view).quotas);
            quotas.put(quota).unwrap();
        });
    }

    /// Makes the leader refuse every message.
    pub(crate) fn refuse_with(&self, code: Code) {
        let refusal = Refusal::for_publish(code, "as a test wants");
        self.cluster.set_behavior(LeaderBehavior::Refuse(refusal));
    }

    /// Runs a request of more than 64 messages, which is kept waiting for its admission for some time.
    pub(crate) async fn after_waiting<T>(&self, ms: u64, request: impl Future<Output = T>) -> T {
        let stream = self.edge.publisher().stream();
        let earlier = stream.begin(10_000, 0, None).await.unwrap();
        let mut request = pin!(request);
        let early = within(&*self.deps.clock, Duration::from_millis(ms), &mut request).await;
        assert!(early.is_none(), "the request did not wait");
        drop(earlier);
        request.await
    }

    /// Removes the leader, and takes all places for messages that wait for one. The next message to
    /// `topic` is then not admitted.
    pub(crate) async fn fill_queue(&self, topic: &str) {
        self.cluster.elect(None);
        let anybody = self.edge.access().authenticate(None, Client::default());
        let (anybody, filler) = (anybody.unwrap(), draft(topic, "filler"));
        // The first round finds out that there is no leader.
        for _ in 0..2 {
            let stream = self.edge.publish_stream(&anybody);
            while let Some(Ok(room)) = stream.reserve_next(&filler, false).now_or_never() {
                let (filler, timeout) = (filler.clone(), Duration::from_secs(60));
                let mut published = stream.submit(&anybody.rights, room, filler, timeout, false);
                assert_eq!(published.known(), None);
            }
            self.sleep_secs(2).await;
        }
    }
}
