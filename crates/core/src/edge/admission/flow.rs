//! Identifies the client that a piece of work is for.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::injected::bug;

/// The client that a piece of work is for, identified by its authenticated subject, or else by its IP
/// address.
///
/// One client's publishes can form several flows, by topic prefix. The default value stands for the
/// node's own work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    id: FlowId,
    source: Source,
    prefix: Option<Arc<str>>,
}

/// A hash of a flow. A collision is harmless: the two flows are then queued as one.
pub(super) type FlowId = u64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Source {
    #[default]
    Node,
    Address(IpAddr),
    Subject(Arc<str>),
}

impl Flow {
    pub fn new(subject: Option<&Arc<str>>, address: Option<IpAddr>) -> Self {
        let (id, source) = match (subject, address.map(|one| one.to_canonical())) {
            (Some(name), _) => (xxh3_64(name.as_bytes()), Source::Subject(name.clone())),
            (None, Some(IpAddr::V4(one))) => (one.to_bits().into(), Source::Address(one.into())),
            (None, Some(IpAddr::V6(one))) => {
                // All addresses of a /64 network are one flow, because one client usually has the whole
                // network.
                let network = Ipv6Addr::from_bits(one.to_bits() >> 64 << 64);
                (xxh3_64(&network.octets()), Source::Address(one.into()))
            }
            (None, None) => return Self::default(),
        };
        Self {
            id,
            source,
            prefix: None,
        }
    }

    /// Returns the flow of this client's publishes to a topic, or below a prefix that ends in a dot.
    #[must_use]
    pub fn under(&self, prefix: Option<&str>) -> Self {
        Self {
            id: prefix.map_or(self.id, |text| xxh3_64_with_seed(text.as_bytes(), self.id)),
            source: self.source.clone(),
            prefix: prefix.map(Arc::from),
        }
    }

    pub fn prefix(&self) -> Option<&str> {
        self.prefix.as_deref()
    }

    /// Returns true if both flows are the same client's, whatever their prefixes.
    pub fn has_client_of(&self, other: &Self) -> bool {
        self.source == other.source
    }

    pub(super) fn id(&self) -> FlowId {
        // Injected: all clients share one flow.
        if bug("O3") { 0 } else { self.id }
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Source::Node => f.write_str("the node itself")?,
            Source::Address(address) => write!(f, "address {address}")?,
            Source::Subject(subject) => write!(f, "subject {subject}")?,
        }
        match self.prefix() {
            Some(prefix) if prefix.ends_with('.') => write!(f, " on {prefix}>"),
            Some(topic) => write!(f, " on {topic}"),
            None => Ok(()),
        }
    }
}
