//! Counts the sessions and subscribers of one transport on all nodes.

use std::collections::BTreeMap;

use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use serde::{Deserialize, Serialize};

use super::{Cluster, encode};

const SUBSCRIBERS: &str = "census.subscribers";
const NODES: &str = "census.nodes";

/// Selects topics by name.
#[derive(Serialize, Deserialize)]
pub(crate) enum Topics {
    Prefix(String),
    Named(Vec<String>),
}

/// A node, with the numbers of one transport.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct NodeInfo {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) uptime_secs: u64,
    pub(crate) sessions: u64,
    pub(crate) users: u64,
    pub(crate) topics: u64,
}

impl Cluster {
    /// Returns the selected topics that have subscribers on this transport, with their numbers.
    pub(crate) async fn subscribers(
        &self,
        transport: &str,
        topics: Topics,
    ) -> Result<BTreeMap<TopicName, u64>, Refusal> {
        let responses =
            self.call_all::<Vec<(String, u64)>>(encode(SUBSCRIBERS, &(transport, topics)));
        let mut sums = BTreeMap::new();
        for (topic, count) in responses
            .await?
            .into_iter()
            .flat_map(|(_, _, counts)| counts)
        {
            if let Ok(topic) = topic.parse() {
                *sums.entry(topic).or_default() += count;
            }
        }
        Ok(sums)
    }

    pub(crate) async fn nodes(&self, transport: &str) -> Result<Vec<NodeInfo>, Refusal> {
        let responses = self.call_all(encode(NODES, &transport)).await?.into_iter();
        Ok(responses
            .map(|(id, name, info)| NodeInfo {
                id: id.0,
                name,
                ..info
            })
            .collect())
    }

    pub(super) fn serve_census(&self) {
        self.serve(SUBSCRIBERS, Self::local_subscribers);
        self.serve(NODES, Self::local_info);
    }

    async fn local_subscribers(self, (transport, topics): (String, Topics)) -> Vec<(String, u64)> {
        let roster = self.edge().roster();
        let counts = match topics {
            Topics::Prefix(prefix) => {
                let wanted = |topic: &TopicName| topic.as_str().starts_with(&prefix);
                roster.census(&transport, wanted).await.subscribers
            }
            Topics::Named(names) => {
                let topics = names.iter().filter_map(|name| name.parse().ok()).collect();
                roster.subscriber_counts(&transport, topics).await
            }
        };
        counts
            .into_iter()
            .map(|(topic, count)| (topic.to_string(), count))
            .collect()
    }

    async fn local_info(self, transport: String) -> NodeInfo {
        let census = self.edge().roster().census(&transport, |_| true).await;
        NodeInfo {
            version: self.node().version.to_owned(),
            uptime_secs: self
                .clock()
                .now()
                .saturating_sub(self.node().started)
                .as_secs(),
            sessions: census.sessions,
            users: census.subjects.len() as u64,
            topics: census.subscribers.len() as u64,
            ..NodeInfo::default()
        }
    }
}
