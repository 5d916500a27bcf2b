//! A configured app: its credentials and the rights that they give.

use std::sync::Arc;

use data_encoding::HEXLOWER_PERMISSIVE;
use fanfare_core::grant::Grants;
use fanfare_core::receipt::Refusal;

use super::channel::topic_prefix;
use super::config::AppConfig;
use super::errors::unauthenticated;
use super::origins::Origins;
use crate::dialect::Secret;

pub(super) struct App {
    pub(super) config: AppConfig,
    pub(super) origins: Origins,
    /// Allows reading the app's topics. The adapter verifies each channel's signature itself.
    pub(super) client_grants: Arc<Grants>,
    pub(super) backend_grants: Arc<Grants>,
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
            origins: Origins::new(&config.allowed_origins),
            client_grants: Arc::new(client),
            backend_grants: Arc::new(backend),
            config,
            secret,
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.config.app_id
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
