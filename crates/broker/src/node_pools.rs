//! The pools that all shards led by this node share.

use fanfare_core::fair::{NodePool, Pool, Tenants, Usage};
use fanfare_core::presence::RoomPools;

use crate::options::BrokerOptions;

/// Clones share the pools.
#[derive(Clone)]
pub(crate) struct NodePools {
    pub(crate) rooms: RoomPools,
    pub(crate) ephemeral_topics: NodePool,
}

impl NodePools {
    pub(crate) fn new(options: &BrokerOptions) -> Self {
        Self {
            rooms: RoomPools::new(options.presence_bytes),
            ephemeral_topics: NodePool::new(options.ephemeral_topics),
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
