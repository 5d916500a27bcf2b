//! Inspects the data directory of a stopped node, including the history files of its shards.

use std::path::Path;
use std::sync::Arc;

use fanfare_consensus::OpenError;
pub use fanfare_consensus::{Fault, GroupId, LogPosition, ReplicaReport, Report};
use fanfare_host::Disk;

const MESSAGES_ADVICE: &str = "start the node and run `fanfare cluster scrub`, which restores the \
    damaged messages from the other replicas. If none has a sound copy, as in a cluster of one \
    node, `fanfare cluster repair` can give them up";
const ROWS_ADVICE: &str = "start the node and run `fanfare cluster scrub`: the cluster then \
    rebuilds this replica from the others. If there are none, as in a cluster of one node, copy \
    the directory first, and run `fanfare cluster repair`";

/// Inspects the data directory `dir`, which must not be in use, and reads every history file that
/// a checkpoint lists. Fails if the disk cannot be read or a newer version wrote the data. This
/// blocks.
pub fn inspect(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Report, OpenError> {
    let mut report = fanfare_consensus::inspect(&**disk, dir)?;
    // The metadata group has no history files, and its snapshot has another format.
    let shards = report.replicas.iter().filter(|r| r.group != GroupId::Meta);
    for (home, first_block) in shards.filter_map(|replica| replica.checkpoint.as_ref()) {
        let damaged = fanfare_broker::verify_tables(disk, home, first_block);
        report.faults.extend(damaged.into_iter().map(|(path, why)| {
            let advice = match path.extension().is_some_and(|end| end == "msgs") {
                true => MESSAGES_ADVICE,
                false => ROWS_ADVICE,
            };
            // A fault is shown after its path, so its text need not repeat that.
            let what = match why.strip_prefix(&format!("{} ", path.display())) {
                Some(rest) => format!("this history file {rest}"),
                None => why,
            };
            Fault {
                path,
                offset: None,
                what,
                advice: advice.to_owned(),
            }
        }));
    }
    Ok(report)
}
