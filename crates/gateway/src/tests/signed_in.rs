//! An edge that requires tokens and a user who has one, for tests of expiry and revocation.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::credential::{Revocations, Revoked};
use fanfare_core::grant::Grants;
use fanfare_edge::config::Tokens;
use fanfare_edge::token::{Claims, Keys, Templates, TokenRules};
use fanfare_rpc::public::Caller;
use tokio::sync::watch;

use crate::testing::{Config, Fixture};

const SECRET: &str = "a secret of at least thirty-two bytes";
/// How long the token is valid.
pub(super) const LIFETIME: Duration = Duration::from_secs(10);

/// Issues a token for Anna.
pub(super) fn token(fixture: &Fixture, grants: Grants) -> String {
    let claims = Claims {
        subject: "anna".to_owned(),
        grants,
        issued_ms: fixture.deps.clock.wall_ms(),
        lifetime: LIFETIME,
    };
    claims.sign(SECRET, "fanfare").unwrap()
}

/// Anna may read `news`.
pub(super) struct SignedIn {
    pub(super) fixture: Fixture,
    /// The value of `Authorization`.
    pub(super) bearer: String,
    keys: watch::Sender<Arc<Keys>>,
}

impl SignedIn {
    pub(super) async fn start() -> Self {
        Self::with(|_| ()).await
    }

    pub(super) async fn with(change: impl FnOnce(&mut Config)) -> Self {
        let keys = watch::Sender::new(Arc::new(Keys::secrets(SECRET).unwrap()));
        let rules = TokenRules {
            claim: "fanfare".to_owned(),
            subject_claim: "sub".to_owned(),
            issuers: Vec::new(),
            audiences: Vec::new(),
            clock_skew: Duration::ZERO,
            max_lifetime: LIFETIME * 2,
            topic_claims: Vec::new(),
            user: Templates {
                subscribe: vec!["news".to_owned()],
                ..Templates::default()
            },
        };
        let tokens = Tokens {
            keys: keys.subscribe(),
            rules,
            issuer: None,
        };
        let fixture = Fixture::with(|config| {
            config.edge.auth.open = false;
            config.edge.auth.tokens = Some(tokens);
            change(config);
        })
        .await;
        let bearer = format!("Bearer {}", token(&fixture, Grants::default()));
        Self {
            fixture,
            bearer,
            keys,
        }
    }

    pub(super) fn caller(&self) -> Caller {
        Caller {
            authorization: Some(self.bearer.clone()),
            ..Caller::default()
        }
    }

    pub(super) fn revoke(&self) {
        let revoked = Revoked::new(self.fixture.deps.clock.wall_ms(), u64::MAX);
        self.fixture.view.send_modify(|view| {
            let credentials = Arc::make_mut(&mut Arc::make_mut(view).credentials);
            credentials.version += 1;
            credentials.revoked = Revocations::from_iter([("anna".into(), revoked)]);
        });
    }

    pub(super) fn add_secret(&self) {
        let both = Keys::secrets(&format!("{}\n{SECRET}", SECRET.to_uppercase()));
        self.keys.send_replace(Arc::new(both.unwrap()));
    }

    pub(super) fn replace_secret(&self) {
        let other = Keys::secrets(&SECRET.to_uppercase()).unwrap();
        self.keys.send_replace(Arc::new(other));
    }
}
