//! Identifies the client that a piece of work is for, and the tenant of that client.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::Class;
use crate::credential::is_api_key;
use crate::injected::bug;

/// Together, the backends of a tenant get this many times the share of its users. A higher factor would
/// leave the users little room during a bulk job.
const BACKEND_WEIGHT: u64 = 2;

/// The client that a piece of work is for, identified by its credential, or else by its IP address.
///
/// One client's publishes can form several flows, by topic prefix, and an address's unread requests
/// form up to seven. The default value stands for the node's own work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    /// A hash of the source, and of the prefix or the kind of connection.
    hash: u32,
    tenant: TenantId,
    source: Source,
    prefix: Option<Arc<str>>,
}

/// A hash of a tenant's prefix. The default value stands for all work outside the tenants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantId(u32);

impl TenantId {
    pub fn of(prefix: &str) -> Self {
        Self(xxh3_64(prefix.as_bytes()) as u32)
    }
}

/// A flow's tenant, whether the flow is a backend, and its hash. A collision of hashes is harmless: the
/// two flows are then queued as one.
pub(super) type FlowId = u64;

/// A part of a node's capacity, which its children divide among themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Share {
    Node,
    Tenant(TenantId),
    Backends(TenantId),
    Users(TenantId),
    Flow(FlowId),
}

impl Share {
    /// Returns the virtual time that work of this cost takes from the share.
    pub(super) fn scaled(self, cost: u64) -> u64 {
        match self {
            Self::Users(_) => cost * BACKEND_WEIGHT,
            Self::Node | Self::Tenant(_) | Self::Backends(_) | Self::Flow(_) => cost,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Source {
    #[default]
    Node,
    Address(IpAddr),
    Subject(Arc<str>),
    /// The holders of a dialect's shared secret, by the name of the secret.
    Secret(Arc<str>),
}

impl Flow {
    pub fn new(subject: Option<&Arc<str>>, address: Option<IpAddr>) -> Self {
        match (subject, address.map(|one| one.to_canonical())) {
            (Some(name), _) => Self::of(name.as_bytes(), Source::Subject(name.clone())),
            (None, Some(IpAddr::V4(one))) => Self::of(&one.octets(), Source::Address(one.into())),
            (None, Some(IpAddr::V6(one))) => {
                // All addresses of a /64 network are one flow, because one client usually has the whole
                // network.
                let network = Ipv6Addr::from_bits(one.to_bits() >> 64 << 64);
                Self::of(&network.octets(), Source::Address(one.into()))
            }
            (None, None) => Self::default(),
        }
    }

    /// Returns the flow of the backends that share the secret with this name.
    pub fn of_secret(name: &str) -> Self {
        Self::of(name.as_bytes(), Source::Secret(name.into()))
    }

    fn of(key: &[u8], source: Source) -> Self {
        Self {
            hash: xxh3_64(key) as u32,
            source,
            ..Self::default()
        }
    }

    #[must_use]
    pub fn in_tenant(self, tenant: TenantId) -> Self {
        Self { tenant, ..self }
    }

    /// Returns the flow of this client's publishes to a topic, or below a prefix that ends in a dot.
    ///
    /// `tenant` is the declared tenant of the prefix. If neither the prefix nor the client has one, the
    /// prefix counts as a tenant, so that a flood from many users of one prefix has only one share.
    #[must_use]
    pub fn under(&self, prefix: &str, tenant: Option<&str>) -> Self {
        let own = Some(self.tenant).filter(|own| *own != TenantId::default());
        let of_topic = tenant.map(TenantId::of);
        // Permissions are checked later, and a user must not be able to draw on another tenant's share.
        let tenant = match self.is_backend() {
            true => of_topic.or(own),
            false => own.or(of_topic),
        };
        Self {
            hash: xxh3_64_with_seed(prefix.as_bytes(), self.hash.into()) as u32,
            tenant: tenant.unwrap_or_else(|| TenantId::of(prefix)),
            source: self.source.clone(),
            prefix: Some(prefix.into()),
        }
    }

    /// Returns the flow of the unread requests on this address's open connections. `previous` is the
    /// class of the connection's last request, or `None` for a stream of HTTP/2.
    ///
    /// Behind a proxy, one address stands for all clients. If the address were one flow, a backend's
    /// next publish would wait among the TLS handshakes of a storm, or among thousands of polls. That
    /// can still happen if the proxy gives the publish a new connection, or one that last polled.
    #[must_use]
    pub fn on_open_connection(self, previous: Option<Class>) -> Self {
        let kind = previous.map_or(0, |class| class as u8 + 1);
        Self {
            hash: xxh3_64_with_seed(&[kind], self.hash.into()) as u32,
            ..self
        }
    }

    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    pub fn prefix(&self) -> Option<&str> {
        self.prefix.as_deref()
    }

    /// Returns true if both flows are the same client's, whatever their prefixes.
    pub fn has_client_of(&self, other: &Self) -> bool {
        self.source == other.source
    }

    fn is_backend(&self) -> bool {
        match &self.source {
            Source::Node | Source::Secret(_) => true,
            Source::Subject(subject) => is_api_key(subject),
            Source::Address(_) => false,
        }
    }

    pub(super) fn id(&self) -> FlowId {
        let client = self.hash << 1 | u32::from(self.is_backend());
        let id = u64::from(self.tenant.0) << 32 | u64::from(client);
        // Injected: all clients share one flow.
        if bug("O3") { 0 } else { id }
    }

    /// Returns the shares that the flow draws on, from its tenant down to the flow itself.
    pub(super) fn shares(&self) -> [Share; 3] {
        let id = self.id();
        let tenant = TenantId((id >> 32) as u32);
        let kind = match id & 1 == 1 {
            true => Share::Backends(tenant),
            false => Share::Users(tenant),
        };
        [Share::Tenant(tenant), kind, Share::Flow(id)]
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Source::Node => f.write_str("the node itself")?,
            Source::Address(address) => write!(f, "address {address}")?,
            Source::Subject(subject) => write!(f, "subject {subject}")?,
            Source::Secret(name) => f.write_str(name)?,
        }
        match self.prefix() {
            Some(prefix) if prefix.ends_with('.') => write!(f, " on {prefix}>"),
            Some(topic) => write!(f, " on {topic}"),
            None => Ok(()),
        }
    }
}
