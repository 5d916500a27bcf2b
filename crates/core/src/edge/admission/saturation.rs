//! What a node reports about the resources for which work waits.

use std::time::Duration;

/// How long a node's work waits for each resource that a smaller window would relieve.
///
/// Distance and the latency of a sync are left out, because they cost a thousand messages as much as
/// one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Saturation {
    /// The time for which one ready task waits until it runs.
    pub cpu: Duration,
    /// The time for which a new message waits because of the volume of earlier ones.
    pub disk_writes: Duration,
    /// The time for which a read of history waits for earlier ones.
    pub disk_reads: Duration,
}
