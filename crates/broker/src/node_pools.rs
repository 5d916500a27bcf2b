//! The pools that all shards led by this node share.

use fanfare_core::fair::{NodePool, Pool, Tenants, Usage};
use fanfare_core::presence::RoomPools;

use crate::options::BrokerDeps;

/// Clones share the pools.
#[derive(Clone)]
pub(crate) struct NodePools {
    pub(crate) rooms: RoomPools,
    pub(crate) ephemeral_topics: NodePool,
}

impl NodePools {
    pub(crate) fn new(deps: &BrokerDeps) -> Self {
        Self {
            rooms: RoomPools::new(deps.options.presence_bytes),
            ephemeral_topics: deps.ephemeral_topics.clone(),
        }
    }

    pub(crate) fn set_tenants(&self, tenants: &Tenants) {
        self.rooms.members.set_tenants(tenants);
        self.rooms.streams.set_tenants(tenants);
        self.ephemeral_topics.set_tenants(tenants);
    }

    pub(crate) fn usage(&self) -> Vec<Usage> {
        vec![
            self.rooms.members.usage(Pool::Members),
            self.rooms.streams.usage(Pool::MemberLists),
            self.ephemeral_topics.usage(Pool::EphemeralTopics),
        ]
    }
}
