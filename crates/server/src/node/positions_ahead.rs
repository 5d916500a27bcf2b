//! Remarks on clients that know more messages than the cluster (C17). If all nodes were rolled back
//! together, nothing else shows it.

use std::time::Duration;

use super::base::NodeContext;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Any client can invent a position, so the remark ends by itself.
const REMARK_TIME: Duration = Duration::from_secs(3_600);

/// Keeps the remark current until the node stops.
pub(super) async fn watch(node: NodeContext) {
    let (mut seen, mut until) = (0, Duration::ZERO);
    loop {
        node.clock.tick(CHECK_INTERVAL).await;
        let (count, now) = (node.metrics.broker.positions_ahead.get(), node.clock.now());
        if count > seen {
            (seen, until) = (count, now + REMARK_TIME);
        }
        let remark = (now < until).then(|| {
            format!(
                "clients have positions that the cluster lacks (`position_ahead`: {count}, the last \
                 within an hour). If the nodes were rolled back to copies of their disks, other \
                 clients are skipping messages: stop all nodes, and run `fanfare snapshot adopt` on \
                 each. Otherwise a client has sent a wrong position, and the log names the topic"
            )
        });
        node.metrics.remarks.set("positions ahead", remark);
    }
}
