//! Revocations on a node whose wall clock is set while it runs, or whose view is behind.

use std::sync::atomic::{AtomicU64, Ordering};

use fanfare_cluster::ProposeFailed;
use fanfare_core::id::NodeId;
use fanfare_core::testing::cluster_at;
use fanfare_core::view::Outcome;
use futures_util::future::BoxFuture;

use super::*;

const DAY: u64 = 86_400_000;
const NOW: u64 = 20_000 * DAY;

/// A cluster of one node, for which no time passes.
struct Node {
    view: watch::Sender<Arc<View>>,
    wall_ms: AtomicU64,
    /// If true, recorded changes do not reach its view.
    is_behind: bool,
}

impl Clock for Node {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn sleep_until(&self, _: Duration) -> BoxFuture<'static, ()> {
        std::future::pending().boxed()
    }
}

impl MetadataAccess for Node {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.subscribe()
    }

    fn has_cluster(&self) -> bool {
        true
    }

    fn clock_ahead_ms(&self) -> Option<i64> {
        Some(0)
    }

    fn propose<'a>(
        &'a self,
        command: &'a Command,
    ) -> BoxFuture<'a, Result<Outcome, ProposeFailed>> {
        let mut view = View::clone(&self.view.borrow());
        let outcome = view.apply(command);
        if !self.is_behind {
            self.view.send_replace(Arc::new(view));
        }
        std::future::ready(Ok(outcome)).boxed()
    }
}

/// Revokes Anna on a node whose clock showed the first time at its start, and shows the second now.
async fn revoked(
    level: u32,
    (started_ms, wall_ms): (u64, u64),
    caller_ms: Option<u64>,
) -> Arc<Node> {
    let node = Arc::new(Node {
        view: watch::Sender::new(Arc::new(cluster_at(level, 1, 1))),
        wall_ms: AtomicU64::new(started_ms),
        is_behind: false,
    });
    let revoker = SubjectRevoker::new(node.clone(), node.clone(), &Auth::default());
    node.wall_ms.store(wall_ms, Ordering::Relaxed);
    let mut request = NewRevocation::new("anna");
    request.caller_ms = caller_ms;
    revoker
        .record(&Operator::default(), &request)
        .await
        .unwrap();
    node.wall_ms.store(NOW, Ordering::Relaxed);
    node
}

#[tokio::test]
async fn a_revocation_is_dated_correctly_if_the_node_once_had_the_time_or_the_caller_has_it() {
    for wrong in [NOW - 400 * DAY, NOW + 400 * DAY] {
        for (times, caller_ms) in [
            ((NOW, wrong), None),
            ((wrong, NOW), None),
            ((wrong, wrong), Some(NOW)),
            ((NOW, NOW), Some(wrong)),
        ] {
            let node = revoked(ACCESS_RECORDS, times, caller_ms).await;
            let row = node.view.borrow().credentials.revoked.get("anna").unwrap();
            let is_revoked = |issued_ms| row.covers(Some(issued_ms), NOW + 5_000);
            assert!(
                is_revoked(NOW - 5_000) && !is_revoked(NOW + 5_000),
                "{row:?}"
            );
        }
    }
}

#[tokio::test]
async fn before_the_upgrade_a_revocation_from_the_future_becomes_a_remark() {
    let node = revoked(ACCESS_RECORDS - 1, (NOW, NOW + DAY), None).await;
    let remarks = Remarks::default();
    let report = report_revocations(node.view(), node.clone(), remarks.clone());
    assert_eq!(report.now_or_never(), None);
    let found = remarks.get(|_| true);
    assert!(
        matches!(&found[..], [one] if one.contains("in the future")),
        "{found:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_revocation_fails_while_this_node_still_accepts_the_tokens() {
    let node = Arc::new(Node {
        view: watch::Sender::new(Arc::new(cluster_at(ACCESS_RECORDS, 1, 1))),
        wall_ms: AtomicU64::new(NOW),
        is_behind: true,
    });
    let revoker = SubjectRevoker::new(node.clone(), node, &Auth::default());
    let request = NewRevocation::new("anna");
    let refusal = revoker
        .record(&Operator::default(), &request)
        .await
        .unwrap_err();
    assert_eq!(refusal.code, Code::OutcomeUnknown);
    assert!(refusal.detail.contains("recorded, but not in effect"));
}
