//! A configured app: its credentials, the rights that they give, and which webhooks it gets.

use std::sync::Arc;

use data_encoding::HEXLOWER_PERMISSIVE;
use fanfare_core::grant::Grants;
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_edge::config::EdgeDeps;

use super::channel::topic_prefix;
use super::config::AppConfig;
use super::user_id::IdFormat;
use super::webhook_event::{Name, WebhookEvent};
use super::webhook_queue::WebhookQueue;
use crate::dialect::Secret;
use crate::origin_list::OriginList;
use crate::problem::unauthenticated;

pub(super) struct App {
    pub(super) config: AppConfig,
    origins: OriginList,
    /// Allows reading the app's topics. The adapter verifies each channel's signature itself.
    pub(super) client_grants: Arc<Grants>,
    pub(super) backend_grants: Arc<Grants>,
    pub(super) webhook_queue: WebhookQueue,
    secret: Secret,
}

/// Returns the pattern of all topics of an app.
pub(super) fn topic_pattern(app_id: &str) -> String {
    topic_prefix(app_id) + ">"
}

impl App {
    pub(super) fn new(config: AppConfig, secret: Secret) -> Self {
        let client = Grants {
            subscribe: Vec::from_iter(topic_pattern(&config.app_id).parse().ok()),
            ..Grants::default()
        };
        let backend = Grants {
            publish: client.subscribe.clone(),
            ..client.clone()
        };
        Self {
            origins: OriginList::new(&config.allowed_origins),
            client_grants: Arc::new(client),
            backend_grants: Arc::new(backend),
            webhook_queue: WebhookQueue::default(),
            config,
            secret,
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.config.app_id
    }

    pub(super) fn id_format(&self) -> IdFormat {
        if self.config.numeric_user_ids {
            IdFormat::Numeric
        } else {
            IdFormat::Text
        }
    }

    /// Returns true if pages of this origin may connect.
    pub(super) fn allows_origin(&self, origin: &str) -> bool {
        self.config.allowed_origins.is_empty() || self.origins.contains(origin)
    }

    /// Returns the patterns of the app's topics.
    pub(super) fn patterns(&self) -> &[TopicPattern] {
        &self.client_grants.subscribe
    }

    /// Returns true if the app's webhooks include this event.
    pub(super) fn sends(&self, name: Name) -> bool {
        let (config, text) = (&self.config, <&str>::from(name));
        !config.webhook_url.is_empty()
            && (config.subscription_count || name != Name::SubscriptionCount)
            && config.webhook_events.iter().any(|event| event == text)
    }

    fn reports_occupancy(&self) -> bool {
        self.sends(Name::ChannelOccupied) || self.sends(Name::ChannelVacated)
    }

    /// Returns true if the leaders must know about subscribers that are not members.
    pub(super) fn needs_guests(&self) -> bool {
        self.config.subscription_count || self.reports_occupancy()
    }

    /// Returns true if some of the app's webhooks come from presence events.
    pub(super) fn needs_hook(&self) -> bool {
        self.reports_occupancy() || self.sends(Name::MemberAdded) || self.sends(Name::MemberRemoved)
    }

    /// Queues an event that is not stored, if the app's webhooks include it.
    pub(super) fn queue_webhook(&self, deps: &EdgeDeps, event: &WebhookEvent<'_>) {
        if self.sends(event.name) {
            let dropped = self.webhook_queue.push(deps.clock.wall_ms(), event.json());
            deps.metrics.webhook_events_dropped.add(dropped);
        }
    }

    /// Returns the app's HMAC-SHA256 of `text` in hex, or `None` if its secret file was emptied.
    pub(super) fn sign(&self, text: &str) -> Option<String> {
        let tag = self.secret.hmac(text.as_bytes())?;
        Some(HEXLOWER_PERMISSIVE.encode(tag.as_ref()))
    }

    /// Returns true if `signature` is the app's HMAC-SHA256 of `text`, in hex.
    pub(super) fn has_signed(&self, text: &str, signature: &str) -> bool {
        let tag = HEXLOWER_PERMISSIVE.decode(signature.as_bytes());
        tag.is_ok_and(|tag| self.secret.verifies_hmac(text.as_bytes(), &tag))
    }

    /// Verifies a client's `auth`, which is `KEY:SIGNATURE`.
    pub(super) fn verify(&self, auth: Option<&str>, text: &str) -> Result<(), Refusal> {
        Err(match auth.and_then(|auth| auth.rsplit_once(':')) {
            None => unauthenticated(
                "`auth` must be KEY:SIGNATURE, from the application's authorization endpoint",
            ),
            Some((key, _)) if key != self.config.key => {
                unauthenticated("`auth` has another key than this connection")
            }
            Some((_, signature)) if self.has_signed(text, signature) => return Ok(()),
            // The text is not repeated, because refusals are traced and it may have personal data.
            Some(_) => unauthenticated(
                "invalid signature: check that the backend has this app's secret, and that it signs \
                 this connection's socket id",
            ),
        })
    }
}
