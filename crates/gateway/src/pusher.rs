//! The Pusher Channels protocol, version 7, and its HTTP API (docs/pusher.md).
//!
//! A channel is the topic `pusher.APP_ID.CHANNEL`. Presence, subscription counts and watchlists all
//! use the members of such topics. Only client events take another path, because they are not stored.

mod api;
mod app;
mod cache;
mod channel;
mod config;
mod connection;
mod decode;
mod encode;
mod errors;
mod event;
#[cfg(any(test, fuzzing))]
mod fuzzing;
mod handshake;
mod json;
mod run;
mod services;
mod socket_id;
#[cfg(test)]
mod tests;
mod user_id;
mod webhook_event;
mod webhook_queue;
mod webhooks;
mod wire;

use std::sync::{Arc, OnceLock};

use crate::dialect::{Dialect, SecretSource};
use crate::router::Routes;
use crate::{Gateway, health};
use app::App;
pub use config::{AppConfig, Config};
#[cfg(any(test, fuzzing))]
pub use fuzzing::fuzz;
pub use webhooks::{WebhookNode, Webhooks};

const TRANSPORT: &str = "pusher";

type Apps = Arc<[Arc<App>]>;

/// The apps of a gateway, which its routes share with [`Webhooks`].
#[derive(Default)]
pub(crate) struct SharedApps(OnceLock<Apps>);

impl Dialect for Config {
    fn is_enabled(&self) -> bool {
        self.defined_apps().next().is_some()
    }

    fn check(&self, problem: &mut dyn FnMut(&str, &str)) {
        self.validate(problem);
    }

    fn secrets(&self) -> Vec<SecretSource> {
        self.sections()
            .map(|(section, app)| app.secret_source(&section))
            .collect()
    }

    fn presets(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("pusher.app_id", "app-id"),
            ("pusher.key", "app-key"),
            ("pusher.secret", "app-secret"),
            ("pusher.subscription_count", "true"),
            ("pusher.watchlists", "true"),
        ]
    }

    fn private_topics(&self) -> Vec<String> {
        self.defined_apps()
            .map(|(_, app)| app::topic_pattern(&app.app_id))
            .collect()
    }

    fn add_routes(&self, routes: &mut Routes, gateway: &Gateway) {
        let apps = Apps::from_iter(self.defined_apps().map(|(section, app)| {
            Arc::new(App::new(app, gateway.secret(&config::secret_key(&section))))
        }));
        let cluster = gateway.cluster();
        cluster.register(services::ClientEvents);
        cluster.register(services::CountConnections);
        cluster.register(services::Terminate);
        cluster.register(services::AppsWithHooks(apps.clone()));
        gateway.0.pusher_apps.0.get_or_init(|| apps.clone());
        if let Some(prefix) = self.prefix() {
            handshake::add_routes(routes, &prefix, apps.clone());
            api::add_routes(routes, &prefix, apps.clone());
            health::add_routes(routes, &prefix);
        }
        handshake::add_routes(routes, "", apps.clone());
        api::add_routes(routes, "", apps);
    }
}
