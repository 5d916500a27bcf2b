//! The Mercure protocol, versions 0.x and 1.0 (docs/mercure.md).
//!
//! Mercure has one order and one cursor for all updates, so the whole hub is one topic, and each
//! node selects the updates for its own subscribers. In this module, a *topic* is Mercure's: any
//! string, usually a URL.

mod api;
mod audience;
mod auth;
mod claims;
mod config;
mod errors;
mod events;
mod form;
#[cfg(any(test, fuzzing))]
mod fuzzing;
mod hub;
mod ids;
mod log;
mod metadata;
mod publish;
mod query;
mod selector;
mod subscribe;
mod subscription;
#[cfg(test)]
mod tests;
mod update;
mod wire;

use std::sync::Arc;

use http::Method;

use crate::Gateway;
use crate::dialect::{Dialect, SecretSource};
use crate::route::Route;
use crate::router::Routes;
pub use config::Config;
#[cfg(any(test, fuzzing))]
pub use fuzzing::fuzz;

const TRANSPORT: &str = "mercure";
const HUB_PATH: &str = "/.well-known/mercure";
const SUBSCRIPTIONS_PATH: &str = "/.well-known/mercure/subscriptions";
/// The id that precedes all retained updates.
const EARLIEST: &str = "earliest";
const PRESET_SECRET: &str = "!ChangeThisMercureHubJWTSecretKey!";

/// The version of a token or a parameter. One request may mix them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V0,
    V1,
}

impl Dialect for Config {
    fn is_enabled(&self) -> bool {
        self.secrets().iter().any(SecretSource::is_set)
    }

    fn check(&self, problem: &mut dyn FnMut(&str, &str)) {
        self.validate(problem);
    }

    fn secrets(&self) -> Vec<SecretSource> {
        vec![self.publisher_source(), self.subscriber_source()]
    }

    fn presets(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("mercure.publisher_secret", PRESET_SECRET),
            ("mercure.subscriber_secret", PRESET_SECRET),
            ("mercure.anonymous", "true"),
            ("mercure.subscriptions", "true"),
            ("mercure.publish_origins", "*"),
            ("mercure.issuer", "https://localhost"),
            ("mercure.audience", "https://localhost/.well-known/mercure"),
        ]
    }

    fn private_topics(&self) -> Vec<String> {
        vec![log::TOPIC.to_owned()]
    }

    fn add_routes(&self, routes: &mut Routes, gateway: &Gateway) {
        let hub = Arc::new(hub::Hub::new(self, gateway));
        // Any node may have to end the subscriptions of another, whatever its own settings are.
        gateway
            .cluster()
            .set_announcer(subscription::Events(hub.log.clone()));
        metadata::add_routes(routes, self);
        if self.subscriptions {
            api::add_routes(routes, &hub);
        }
        let route = Route {
            streaming: true,
            ..Route::backend("GET, POST, OPTIONS", errors::render)
        };
        routes.add(HUB_PATH, route, move |call, body| {
            let hub = hub.clone();
            async move {
                let result = if call.method == Method::POST {
                    publish::publish(&hub, &call, body).await
                } else {
                    call.count()?;
                    subscribe::subscribe(&hub, &call).await
                };
                Ok(errors::respond(&hub.config, &call, result))
            }
        });
    }
}
