//! Who asks: where a credential may stand in a request, and what it allows. Whatever is allowed only
//! because the node is still open is counted and named here.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::{Credentials, KeyDigest};
use fanfare_core::grant::{Act, Grants, Rights};
use fanfare_core::level::AUTHORS;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::View;
use fanfare_host::{Clock, Seldom, escape_controls};
use fanfare_protocol::header;
use fanfare_protocol::secret::Secret;
use http::{HeaderMap, HeaderValue, Method, header as names};
use tokio::sync::watch;

use crate::client::Client;
use crate::config::{AuthConfig, EdgeDeps, Tokens};
use crate::metrics::Metrics;
use crate::presence::check_level;
use crate::token::{self, BadToken, Keys};

/// Who asks, as far as the node needs to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bearer {
    pub(crate) rights: Rights,
    pub(crate) client: Client,
}

/// By what credentials were judged: API keys, revocations, and the keys of tokens.
#[derive(Clone)]
pub(crate) struct Seen {
    version: u64,
    keys: Option<Arc<Keys>>,
}

/// Tells credentials apart, and says what each allows.
pub(crate) struct Access {
    tokens: Option<Tokens>,
    anonymous: Arc<Grants>,
    /// What everybody may do, open or not.
    public: Grants,
    /// Messages say who published them.
    author: bool,
    /// Has the API keys, and who was revoked.
    view: watch::Receiver<Arc<View>>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    refusals: Seldom,
    callers: Seldom,
}

impl Access {
    pub(crate) fn new(config: &AuthConfig, deps: &EdgeDeps) -> Self {
        let closed = config.anonymous.clone();
        let anonymous = match (config.open, &config.tokens) {
            (true, Some(_)) => Grants::open_until(closed),
            (true, None) => Grants::open(),
            (false, _) => closed,
        };
        Self {
            tokens: config.tokens.clone(),
            anonymous: Arc::new(anonymous),
            public: config.anonymous.clone(),
            author: config.author,
            view: deps.view.clone(),
            clock: deps.clock.clone(),
            metrics: deps.metrics.clone(),
            refusals: Seldom::every(Duration::from_secs(1)),
            callers: Seldom::every(Duration::from_secs(60)),
        }
    }

    /// True if the cookie counts. It comes with requests unasked, so a node without a key overlooks it.
    pub(crate) fn reads_cookies(&self) -> bool {
        self.tokens.is_some()
    }

    /// What a credential allows (as the header `Authorization` has it), or the lack of one. Bad ones are
    /// refused even where none are needed; without a key to check tokens with, all of them are bad.
    pub(crate) fn rights(&self, credential: Option<&Secret>) -> Result<Rights, Refusal> {
        let Some(credential) = credential else {
            return Ok(Rights::anonymous(self.anonymous.clone()));
        };
        if let Some(digest) = token::key_digest(credential.expose()) {
            return self.rights_of_key(digest);
        }
        let Some(tokens) = &self.tokens else {
            return Err(Refusal::new(
                Code::Unauthenticated,
                "this node is open and has no key to check credentials with: do not send any",
            ));
        };
        let keys = tokens.keys.borrow().clone();
        let read = token::read(
            credential.expose(),
            &keys,
            &tokens.rules,
            self.clock.wall_ms(),
        );
        let rights = read.map_err(|why| {
            if let BadToken::UnknownKey { key, .. } = &why
                && let Some(wait) = time_until_known(tokens, &keys, key)
            {
                let wait = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
                return Refusal::from(BadToken::Awaited).retry_after(wait);
            }
            if self.refusals.is_due(self.clock.now()) {
                tracing::info!(%why, "a token was refused");
            }
            Refusal::from(why)
        })?;
        self.check_still(&rights)?;
        // Whoever says who it is may do what strangers may.
        Ok(rights.and(&self.public))
    }

    /// The same of a token that came in another place than the header.
    pub(crate) fn rights_of_token(&self, token: &Secret) -> Result<Rights, Refusal> {
        no_api_key(token, "token")?;
        self.rights(Some(token))
    }

    /// The cluster knows its API keys, whether or not this node has a key for tokens.
    fn rights_of_key(&self, digest: KeyDigest) -> Result<Rights, Refusal> {
        let view = self.view.borrow().clone();
        if !view.is_bootstrapped() {
            let why = "this node does not know the API keys of its cluster yet";
            return Err(Refusal::new(Code::NotReady, why).retry_after(1_000));
        }
        let rights = view.credentials.rights(digest, self.clock.wall_ms());
        let rights = rights.ok_or_else(|| {
            if self.refusals.is_due(self.clock.now()) {
                tracing::info!(
                    "an API key was refused: it does not exist, was revoked, or has expired"
                );
            }
            // The same for all of these.
            let why = "this API key does not exist here, or has expired";
            Refusal::new(Code::Unauthenticated, why)
        })?;
        Ok(rights.and(&self.public))
    }

    /// By what credentials are judged now.
    pub(crate) fn seen(&self) -> Seen {
        Seen {
            version: self.view.borrow().credentials.version,
            keys: self
                .tokens
                .as_ref()
                .map(|tokens| tokens.keys.borrow().clone()),
        }
    }

    /// True if they are still judged so.
    pub(crate) fn is_unchanged(&self, seen: &Seen) -> bool {
        let same = |(now, then): (&Tokens, &Arc<Keys>)| Arc::ptr_eq(&now.keys.borrow(), then);
        self.view.borrow().credentials.version == seen.version
            && self
                .tokens
                .as_ref()
                .zip(seen.keys.as_ref())
                .is_none_or(same)
    }

    /// Refuses rights that have ended: by time, by a revocation, or because the key that signed them was withdrawn.
    pub(crate) fn check_still(&self, rights: &Rights) -> Result<(), Refusal> {
        let wall_ms = self.clock.wall_ms();
        self.view.borrow().credentials.check(rights, wall_ms)?;
        match (rights.signed_by, &self.tokens) {
            (Some(key), Some(tokens)) if !tokens.keys.borrow().contains(key) => {
                let why = "the key that signed this token was withdrawn: get a new token";
                Err(Refusal::new(Code::Unauthenticated, why))
            }
            _ => Ok(()),
        }
    }

    /// Follows the changes that may end rights before their time.
    pub(crate) fn withdrawals(&self) -> Withdrawals {
        Withdrawals {
            credentials: Arc::clone(&self.view.borrow().credentials),
            views: self.view.clone(),
            keys: self.tokens.as_ref().map(|tokens| tokens.keys.clone()),
        }
    }

    /// Whom a message is by that these rights publish: the subject of a token, once every binary of the
    /// cluster can read it.
    pub(crate) fn author(&self, rights: &Rights) -> Option<Arc<str>> {
        let subject = rights.subject.as_ref();
        let subject = subject.filter(|_| self.author && rights.key.is_none())?;
        (self.view.borrow().level >= AUTHORS).then(|| Arc::clone(subject))
    }

    /// Whether who asks may hold a session on a topic.
    pub(crate) fn may_subscribe(&self, bearer: &Bearer, topic: &TopicName) -> Result<(), Refusal> {
        self.check(&bearer.rights, &bearer.client, Act::Subscribe, topic)
    }

    /// Whether who asks may poll a topic.
    pub(crate) fn may_read(&self, bearer: &Bearer, topic: &TopicName) -> Result<(), Refusal> {
        self.check(&bearer.rights, &bearer.client, Act::Read, topic)
    }

    /// Whether somebody may use a topic so, now.
    pub(crate) fn check(
        &self,
        rights: &Rights,
        client: &Client,
        act: Act,
        topic: &TopicName,
    ) -> Result<(), Refusal> {
        self.check_still(rights)?;
        rights.check(act, topic)?;
        if topic.is_members() {
            let checked = check_level(&self.view.borrow(), Code::InvalidTopic);
            checked.map_err(|why| why.topic(topic.clone()))?;
        }
        if rights.grants.ends_for(act, topic) {
            self.is_let_in(client);
        }
        Ok(())
    }

    /// Completes once these rights have ended, with the refusal. The wall clock may jump, and somebody may
    /// take them back, so they are looked at each second.
    pub(crate) async fn ended(&self, rights: &Rights) -> Refusal {
        loop {
            if let Err(over) = self.check_still(rights) {
                return over;
            }
            match rights.subject {
                Some(_) => self.clock.sleep(Duration::from_secs(1)).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Whether somebody may use the admin services, now.
    pub(crate) fn check_admin(&self, bearer: &Bearer) -> Result<(), Refusal> {
        let Bearer { rights, client } = bearer;
        self.check_still(rights)?;
        rights.check_admin()?;
        if rights.grants.ends_for_admins() {
            self.is_let_in(client);
        }
        Ok(())
    }

    fn is_let_in(&self, client: &Client) {
        self.metrics.open_requests.inc();
        if self.callers.is_due(self.clock.now()) {
            let none = || "-".to_owned();
            let from = client
                .address
                .map_or_else(none, |address| address.to_string());
            let agent = escape_controls(client.agent.as_deref().unwrap_or("-"));
            tracing::info!(
                from,
                agent,
                "a client without a credential did something that only `insecure_open` allows"
            );
        }
    }
}

/// Requests a fetch for a key that is not among `used`, and returns when to try its token again. `None`: the token can
/// be rejected.
fn time_until_known(tokens: &Tokens, used: &Arc<Keys>, key: &str) -> Option<Duration> {
    let issuer = tokens.issuer.as_ref()?;
    // The fetch does not depend on anybody waiting for it.
    drop(issuer.ask(key));
    issuer.retry_after(key).or_else(|| {
        // The fetch that decided may have ended after the token was checked.
        let is_outdated = !Arc::ptr_eq(used, &tokens.keys.borrow());
        is_outdated.then_some(Duration::from_secs(1))
    })
}

/// See [`Access::withdrawals`].
pub(crate) struct Withdrawals {
    credentials: Arc<Credentials>,
    views: watch::Receiver<Arc<View>>,
    keys: Option<watch::Receiver<Arc<Keys>>>,
}

impl Withdrawals {
    /// Completes once an API key or a subject was revoked, or the keys for tokens have changed.
    pub(crate) async fn next(&mut self) {
        loop {
            let version = self.credentials.version;
            let credentials = async {
                let view = self
                    .views
                    .wait_for(|view| view.credentials.version != version);
                Some(Arc::clone(&view.await.ok()?.credentials))
            };
            let keys = async { self.keys.as_mut()?.changed().await.ok() };
            let now = tokio::select! { biased;
                Some(()) = keys => return,
                Some(now) = credentials => now,
                else => std::future::pending().await,
            };
            let before = std::mem::replace(&mut self.credentials, now);
            if self.credentials.takes_back(&before) {
                return;
            }
        }
    }
}

/// Refuses an API key where browsers, proxies and logs would see it.
fn no_api_key(credential: &Secret, field: &str) -> Result<(), Refusal> {
    match token::key_digest(credential.expose()) {
        None => Ok(()),
        Some(_) => {
            let why = "an API key must be sent in the header `Authorization`, nowhere else";
            Err(Refusal::new(Code::InvalidArgument, why).field(field))
        }
    }
}

/// Finds the one credential of an HTTP request. `token` is the query's, where the route takes one.
/// The cookie counts on GET alone, only without the others, and only with `trusted`: an `Origin`
/// that is allowed, or none and a request that is not from another site.
pub(crate) fn presented(
    method: &Method,
    headers: &HeaderMap,
    token: Option<Secret>,
    trusted: bool,
) -> Result<Option<Secret>, Refusal> {
    let mut shown = headers.get_all(names::AUTHORIZATION).iter();
    let (first, second) = (shown.next(), shown.next());
    let twice = |field| {
        let why = "send one credential, in one place";
        Err(Refusal::new(Code::InvalidArgument, why).field(field))
    };
    if second.is_some() {
        return twice("Authorization");
    }
    if let Some(token) = &token {
        no_api_key(token, "token")?;
    }
    let first = first.map(|value| header::bearer(value.as_bytes()));
    if let Some(credential) = first.transpose()?.flatten() {
        return match token {
            Some(_) => twice("token"),
            None => Ok(Some(credential)),
        };
    }
    if token.is_some() || method != Method::GET || !trusted {
        return Ok(token);
    }
    let cookies = headers.get_all(names::COOKIE).iter();
    let cookies: Vec<_> = cookies.map(HeaderValue::as_bytes).collect();
    let token = header::cookie_token(&cookies);
    if let Some(token) = &token {
        no_api_key(token, "Cookie")?;
    }
    Ok(token)
}
