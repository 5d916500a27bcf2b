//! The settings of a run, stored in `run.json` next to its observations. They define the majority,
//! the recovery time, the deduplication window, the retention and the quotas that the checker expects.

use std::io::{self, BufReader};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::merge::{ReadError, open};

/// How the cluster of a run was set up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RunSettings {
    /// The number of replicas of a durable topic.
    pub replicas: usize,
    /// T_heal, in ms (C26): the cluster must be healthy this long after the last fault.
    pub heal_ms: u64,
    /// How long a key is kept, in ms of running time (C10). If `None`, keys are not checked.
    pub dedup_ms: Option<u64>,
    /// The retention rules. For topics that are not listed, only samples can reveal early trimming.
    pub rules: Vec<Rule>,
    /// The maximum time in ms from a client's action until a leader knows of it, in a healthy
    /// cluster. It is added to each bound in C29 to C31.
    pub lag_ms: u64,
    /// The maximum time in ms from the start or end of a fault until shards have leaders that are
    /// in contact with all reachable nodes. It also bounds a follower's delay in a healthy cluster.
    pub relink_ms: u64,
    /// The edge nodes, named as in the records of faults. They never lead or vote.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edge_nodes: Vec<String>,
    /// The topics whose rules retain everything, and that fit into their shares despite any flood (I1).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub whole: Vec<String>,
    /// The prefix of the topics that fill a share of the disk, with its final dot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flood: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quotas: Vec<Quota>,
}

/// The limits of a tenant throughout the run (I3). Its topics must retain everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Quota {
    /// The prefix of its topics, with the final dot.
    pub prefix: String,
    pub bytes: Option<u64>,
    pub topics: Option<u64>,
    /// What each of its messages adds to the `bytes` of a topic.
    pub message_bytes: u64,
}

/// The minimum that a topic retains (C16).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    pub topic: String,
    pub retain_count: Option<u64>,
    pub retain_age_ms: Option<u64>,
}

impl Default for RunSettings {
    fn default() -> Self {
        Self {
            replicas: 3,
            heal_ms: 30_000,
            dedup_ms: Some(120_000),
            rules: Vec::new(),
            lag_ms: 1_000,
            relink_ms: 5_000,
            edge_nodes: Vec::new(),
            whole: Vec::new(),
            flood: None,
            quotas: Vec::new(),
        }
    }
}

impl RunSettings {
    /// Returns the default settings with this number of replicas.
    pub fn with_replicas(replicas: usize) -> Self {
        Self {
            replicas,
            ..Self::default()
        }
    }

    /// Reads the `run.json` in a directory. Returns `None` if there is none.
    pub fn read(dir: &Path) -> Result<Option<Self>, ReadError> {
        let path = dir.join("run.json");
        let file = match open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(ReadError::File { path, source }),
        };
        let run = serde_json::from_reader(BufReader::new(file));
        run.map(Some)
            .map_err(|source| ReadError::Run { path, source })
    }

    /// Returns T_heal in ns.
    pub(crate) fn heal(&self) -> u64 {
        self.heal_ms.saturating_mul(1_000_000)
    }

    /// Returns `relink_ms` in ns.
    pub(crate) fn relink(&self) -> u64 {
        self.relink_ms.saturating_mul(1_000_000)
    }

    /// Returns the deduplication window in ns.
    pub(crate) fn dedup(&self) -> Option<u64> {
        Some(self.dedup_ms?.saturating_mul(1_000_000))
    }

    pub(crate) fn rule(&self, topic: &str) -> Option<&Rule> {
        self.rules.iter().find(|rule| rule.topic == topic)
    }
}
