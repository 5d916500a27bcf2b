//! Formats and parses the names of replica directories.

use std::path::Path;

use fanfare_core::id::{ReplicaId, ShardId};

use crate::GroupId;

/// Returns the name of a replica's directory.
pub(crate) fn name(group: GroupId, replica: ReplicaId) -> String {
    match group {
        GroupId::Meta => format!("meta-{replica}"),
        GroupId::Shard(shard) => format!("shard-{shard}-{replica}"),
    }
}

pub(crate) fn parse(path: &Path) -> Option<(GroupId, ReplicaId)> {
    let name = path.file_name()?.to_str()?;
    let (group, replica) = name.rsplit_once('-')?;
    let group = match group.split_once('-') {
        None if group == "meta" => GroupId::Meta,
        Some(("shard", shard)) => GroupId::Shard(ShardId(shard.parse().ok()?)),
        None | Some(_) => return None,
    };
    Some((group, ReplicaId(replica.parse().ok()?)))
}

#[cfg(test)]
mod tests;
