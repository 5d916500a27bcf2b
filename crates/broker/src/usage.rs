//! Reads what tenants use of a replica, one bounded step at a time.

use fanfare_core::name::TopicName;
use fanfare_core::shard::Tally;
use fanfare_core::usage::{UsageRequest, UsageStep};

use crate::archive::Fault;
use crate::replica::Replica;

/// Sums the next rows that match the request. `now_ms` is the leader's running time.
pub(crate) async fn read_step(
    replica: &Replica,
    request: UsageRequest,
    now_ms: u64,
) -> Result<UsageStep, Fault> {
    let pattern = request.pattern.topics().clone();
    let after = TopicName::bound(request.after.as_str().max(pattern.prefix()));
    let mut tally = Tally::new(request, now_ms);
    let scan = replica.scan(Some(&pattern), Some(&after), |shard, name, topic| {
        tally.add(shard, name, topic);
    });
    let (scanned, tables) = scan.await?;
    let step = replica.read_tables(tables, move |files| tally.finish(files, scanned.as_ref()));
    step.await
}
