//! The shards that a command has left out. It does its work on the others, and then fails, so that a
//! partial result does not pass for a complete one.

use std::collections::BTreeSet;
use std::fmt;

use fanfare_client::{Admin, ShardId};
use serde_json::Value;

use crate::failure::Failure;

#[derive(Clone, Default)]
pub struct MissingShards(BTreeSet<ShardId>);

impl MissingShards {
    /// Returns the shards that have no leader now, or none if that cannot be found out.
    pub async fn leaderless(admin: &Admin) -> Self {
        let rows = admin.overview().await.map(|overview| overview.shards);
        let rows = (0..).map(ShardId).zip(rows.unwrap_or_default());
        rows.filter_map(|(shard, row)| row.leader.is_none().then_some(shard))
            .collect()
    }

    pub fn add(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        self.0.extend(shards);
    }

    pub fn iter(&self) -> impl Iterator<Item = ShardId> {
        self.0.iter().copied()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the member `missing_shards` to a JSON object, if there are any.
    pub fn mark(&self, mut line: Value) -> Value {
        if !self.is_empty() {
            line["missing_shards"] = self.iter().map(|shard| shard.0).collect();
        }
        line
    }

    /// Fails if any shard is missing. `consequence` completes "shard 3 did not respond, so …".
    pub fn require_none(&self, consequence: &str) -> Result<(), Failure> {
        if self.is_empty() {
            return Ok(());
        }
        Err(Failure::Unsuccessful(format!(
            "{self} did not respond, so {consequence}. Run this again once `fanfare cluster status` \
             shows a leader for every shard"
        )))
    }
}

impl FromIterator<ShardId> for MissingShards {
    fn from_iter<I: IntoIterator<Item = ShardId>>(shards: I) -> Self {
        Self(BTreeSet::from_iter(shards))
    }
}

impl fmt::Display for MissingShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers = Vec::from_iter(self.iter().map(|shard| shard.0.to_string()));
        let noun = if numbers.len() == 1 {
            "shard"
        } else {
            "shards"
        };
        write!(f, "{noun} {}", numbers.join(", "))
    }
}
