//! The state that all Mercure requests of a node share.

use std::sync::Arc;

use super::config::Config;
use super::ids::Ids;
use super::log::Log;
use super::selector::Registry;
use crate::Gateway;
use crate::dialect::{Secret, SecretSource};
use crate::origin_list::OriginList;

pub(super) struct Hub {
    pub(super) config: Config,
    pub(super) publishers: Role,
    pub(super) subscribers: Role,
    pub(super) publish_origins: OriginList,
    pub(super) log: Arc<Log>,
    pub(super) ids: Ids,
}

pub(super) struct Role {
    pub(super) secret: Secret,
    /// Each role has its own, so that subscribers cannot use up the memory that publishers need.
    pub(super) patterns: Arc<Registry>,
}

impl Hub {
    pub(super) fn new(config: &Config, gateway: &Gateway) -> Self {
        let role = |source: SecretSource| Role {
            secret: gateway.secret(&source.key),
            patterns: Registry::new(config.base_url()),
        };
        Self {
            config: config.clone(),
            publishers: role(config.publisher_source()),
            subscribers: role(config.subscriber_source()),
            publish_origins: OriginList::new(&config.publish_origins),
            log: Arc::new(Log::new()),
            ids: Ids::default(),
        }
    }
}
