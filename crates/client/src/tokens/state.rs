//! Decides when the token source is called, which token is used, and when the client gives up. This
//! is a plain value: time and randomness are arguments.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_protocol::secret::Secret;
use fanfare_types::code::Code;
use fanfare_types::name::TopicName;

use super::claims::{Claims, clean};
use super::topics::Topics;
use super::{Fetched, Token};
use crate::reconnect::back_off;
use crate::server_error::ServerError;
use crate::stamp::Stamp;
use crate::token_request::{TokenReason, TokenRequest};

/// A call that takes longer is repeated.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The time between calls that refusals cause. It outlasts a revocation, which covers its whole
/// second.
const SPACING: Duration = Duration::from_secs(1);
/// The shortest pause after a call that failed.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause after a call that brought no usable token.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// If the source keeps returning an unusable token, it is tried again after this time: a clock may
/// have been wrong.
const RETRY_SAME: Duration = Duration::from_secs(5);
/// A token older than this was not just fetched, so its refusal is not held against the source.
const FRESH: Duration = Duration::from_secs(10);
/// The client gives up when this many new tokens in a row are refused.
const STRIKES: u32 = 3;

/// The newest token, and what is known about it.
struct Current {
    token: Arc<Token>,
    received: Stamp,
    /// After this time it has certainly expired.
    lifetime: Option<Duration>,
    /// When it probably expires, and when the next one is fetched.
    ends_at: Option<Duration>,
    renew_at: Option<Duration>,
    /// Its refusal would not be a strike: it was accepted, waited for a connection, or was refused
    /// before.
    excused: bool,
    /// Since when it is known to be refused or expired.
    unusable_since: Option<Duration>,
}

impl Current {
    /// Plans the renewal after 75 to 85 % of the remaining time, so that clients do not all ask at
    /// once.
    fn plan(&mut self, now: Duration, random: u64) {
        let left = self.ends_at.unwrap_or(now).saturating_sub(now);
        let share = 750 + u32::try_from(random % 101).unwrap_or(0);
        let after = (left / 1_000).saturating_mul(share);
        self.renew_at = (left >= SPACING).then(|| now.saturating_add(after));
    }
}

/// The token state of one client.
#[derive(Default)]
pub(super) struct State {
    /// The source is a token function, for which no token always means that the user has signed
    /// out.
    is_function: bool,
    retry_limit: Option<Duration>,
    /// There is no client that could sign out, so `None` from a `Tokens` means that it failed.
    pub(super) is_standalone: bool,
    pub(super) topics: Topics,
    current: Option<Current>,
    /// The `sub` of the user who is logged in.
    user: Option<String>,
    had_token: bool,
    had_accepted: bool,
    /// How many calls have begun, and the topics of the last one.
    pub(super) calls: u64,
    named: BTreeSet<TopicName>,
    /// When the last call began, if it has not returned.
    running_since: Option<Duration>,
    /// A token from this call or a later one is needed, and why.
    wanted: u64,
    reason: Option<TokenReason>,
    not_before: Duration,
    /// The next call waits for nothing, not even for the running one.
    urgent: bool,
    /// When a refused topic may cause the next call.
    next_for_topic: Duration,
    /// Calls in a row that brought no usable token.
    failures: u32,
    /// Refusals and strikes since a token was last accepted, and when the first of them came.
    refusals: u32,
    strikes: u32,
    refused_since: Option<Duration>,
    last_refused_at: Option<Duration>,
    /// The last refusal, until a token is accepted.
    pub(super) refusal: Option<Box<ServerError>>,
    /// Why the last call failed, until one succeeds.
    pub(super) failure: Option<String>,
    /// Why there will be no more tokens.
    pub(super) ended: Option<Box<ServerError>>,
}

impl State {
    pub(super) fn new(is_function: bool, retry_limit: Option<Duration>) -> Self {
        Self {
            is_function,
            retry_limit,
            wanted: 1,
            ..Self::default()
        }
    }

    /// Returns the newest token, even if it is unusable.
    pub(super) fn newest(&self) -> Option<&Arc<Token>> {
        self.current.as_ref().map(|current| &current.token)
    }

    /// Returns the token for the next connection or request.
    pub(super) fn usable(&self) -> Option<&Arc<Token>> {
        let current = self.current.as_ref()?;
        current.unusable_since.is_none().then_some(&current.token)
    }

    pub(super) fn renew_at(&self) -> Option<Duration> {
        self.current.as_ref()?.renew_at
    }

    fn with_serial(&mut self, token: &Token) -> Option<&mut Current> {
        let current = self.current.as_mut();
        current.filter(|current| current.token.serial == token.serial)
    }

    fn request_token(&mut self, reason: TokenReason) {
        self.wanted = self.calls + 1;
        if self.reason != Some(TokenReason::Refused) {
            self.reason = Some(reason);
        }
    }

    /// Notices that the token is due for renewal, or has expired.
    pub(super) fn on_time(&mut self, at: Stamp) {
        let Some(current) = &mut self.current else {
            return;
        };
        let is_due = current
            .renew_at
            .take_if(|due| *due <= at.monotonic)
            .is_some();
        let age = at.since(current.received);
        if current.lifetime.take_if(|most| age > *most).is_some() {
            current.unusable_since.get_or_insert(at.monotonic);
            self.reason.get_or_insert(TokenReason::Expiring);
        }
        if is_due && !self.needs_call() {
            self.reason = None;
            self.request_token(TokenReason::Expiring);
        }
    }

    pub(super) fn needs_call(&self) -> bool {
        self.ended.is_none() && self.usable().is_none_or(|token| token.call < self.wanted)
    }

    /// Returns when the next call is due, if one is needed.
    pub(super) fn call_at(&self) -> Option<Duration> {
        self.needs_call().then(|| match self.running_since {
            _ if self.urgent => Duration::ZERO,
            Some(since) => since.saturating_add(CALL_TIMEOUT),
            None => self.not_before,
        })
    }

    /// Begins a call, whose number is `calls` afterwards.
    pub(super) fn begin_call(&mut self, now: Duration) -> TokenRequest {
        if self.running_since.replace(now).is_some() && !self.urgent {
            self.failure = Some(format!("no result after {} s", CALL_TIMEOUT.as_secs()));
        }
        if self.reason == Some(TokenReason::Refused) {
            self.next_for_topic = now.saturating_add(SPACING);
        }
        self.urgent = false;
        self.calls += 1;
        self.named = self.topics.named();
        let reason = self.current.as_ref().and(self.reason);
        TokenRequest {
            reason: reason.unwrap_or(TokenReason::First),
            topics: self.named.iter().cloned().collect(),
            patterns: self.topics.patterns(),
        }
    }

    /// The running calls were dropped, so none of them will return.
    pub(super) fn on_calls_dropped(&mut self) {
        self.running_since = None;
    }

    /// Records the result of a call, which may be one that was abandoned.
    pub(super) fn on_result(
        &mut self,
        call: u64,
        topics: Vec<TopicName>,
        fetched: Fetched,
        at: Stamp,
        random: u64,
    ) {
        let is_last = call == self.calls;
        if is_last {
            self.running_since = None;
        }
        if self.ended.is_some() || self.newest().is_some_and(|token| token.call > call) {
            return;
        }
        let secret = match fetched {
            Ok(None) if self.is_standalone && self.had_token => {
                Err("it returned no token".to_owned())
            }
            Ok(None) if self.is_function || self.had_token => {
                self.ended = Some(ServerError::signed_out().into());
                return;
            }
            Ok(None) => Ok(None),
            Ok(Some(secret)) => clean(&secret).map_err(str::to_owned),
            Err(why) => Err(why),
        };
        match secret {
            Ok(secret) => self.on_token(call, topics, secret, at, random),
            Err(why) if self.retry_limit == Some(Duration::ZERO) => {
                self.ended = Some(ServerError::illegal_token(why).into());
            }
            Err(why) if is_last => self.on_failure(why, at.monotonic, random),
            Err(_) => {}
        }
    }

    fn on_failure(&mut self, mut why: String, now: Duration, random: u64) {
        if let Some(secret) = self.newest().and_then(|token| token.secret.as_ref()) {
            why = why.replace(secret.expose(), "…");
        }
        // The pause stays short, because the client has no other way to learn that the network is
        // back.
        let pause = MIN_PAUSE + back_off(self.failures.min(1), random);
        self.not_before = now.saturating_add(pause);
        self.failures = self.failures.saturating_add(1);
        if self.failures.is_power_of_two() {
            tracing::warn!(%why, "the token function failed and will be called again");
        }
        self.failure = Some(why);
    }

    fn on_token(
        &mut self,
        call: u64,
        topics: Vec<TopicName>,
        secret: Option<Secret>,
        at: Stamp,
        random: u64,
    ) {
        self.failure = None;
        let claims = secret.as_ref().map(Claims::of).unwrap_or_default();
        let last = self.newest().cloned();
        let mut token = Token {
            secret,
            serial: last.as_ref().map_or(0, |last| last.serial),
            call,
            login: last.as_ref().map_or(0, |last| last.login),
            topics: topics.into_iter().collect(),
        };
        if last.as_ref().is_some_and(|old| old.secret == token.secret) {
            self.on_same(token, at.monotonic, random);
        } else {
            if let Some(subject) = &claims.subject
                && self.user.get_or_insert_with(|| subject.clone()) != subject
            {
                self.ended = Some(ServerError::user_changed().into());
                return;
            }
            if token.secret.is_none() && last.is_some() {
                token.login += 1;
                self.user = None;
                self.topics.on_logout();
            }
            self.had_token |= token.secret.is_some();
            token.serial += 1;
            let is_fixed = self.retry_limit == Some(Duration::ZERO);
            let validity = claims.validity(at.wall_ms).filter(|_| !is_fixed);
            let mut current = Current {
                token: Arc::new(token),
                received: at,
                // A token that expires on arrival must not make the client fetch tokens in a tight
                // loop.
                lifetime: validity.map(|(most, _)| most.max(SPACING)),
                ends_at: validity.map(|(_, left)| at.monotonic.saturating_add(left)),
                renew_at: None,
                excused: false,
                unusable_since: None,
            };
            current.plan(at.monotonic, random);
            self.current = Some(current);
        }
        if !self.needs_call() {
            (self.reason, self.failures, self.urgent) = (None, 0, false);
            self.not_before = Duration::ZERO;
        }
    }

    /// Handles a call that returned the token that the client already has.
    fn on_same(&mut self, mut token: Token, now: Duration, random: u64) {
        let Some(current) = &mut self.current else {
            return;
        };
        let Some(since) = current.unusable_since else {
            current.token = Arc::new(token);
            return current.plan(now, random);
        };
        let refusal = self.refusal.as_ref();
        // An expiry is certain only if both the token's claims and a node agree on it.
        let has_expired =
            current.ends_at.is_some() && refusal.is_some_and(|error| error.is(Code::TokenExpired));
        if !has_expired && now.saturating_sub(since) >= RETRY_SAME {
            token.serial += 1;
            (current.unusable_since, current.lifetime) = (None, None);
            current.excused = true;
        }
        current.token = Arc::new(token);
        let longest = match self.retry_limit {
            Some(_) => SPACING,
            None => MAX_PAUSE,
        };
        let pause = SPACING + back_off(self.failures, random);
        self.not_before = now.saturating_add(pause.min(longest));
        self.failures = self.failures.saturating_add(1);

        let Some(refused_since) = self.refused_since else {
            return;
        };
        let waited = now.saturating_sub(refused_since);
        // If a `Tokens` has never had a valid token, repeating one means that it has no other.
        let has_no_other = !self.is_function && !self.had_accepted;
        if has_no_other || self.retry_limit.is_some_and(|limit| waited >= limit) {
            self.ended.clone_from(&self.refusal);
        }
    }

    /// Records that a node accepted this token.
    pub(super) fn on_accepted(&mut self, token: &Token) {
        let Some(current) = self.with_serial(token) else {
            return;
        };
        current.excused = true;
        // A response that was in transit does not cancel a later refusal.
        let is_usable = current.unusable_since.is_none();
        self.had_accepted |= token.secret.is_some();
        if is_usable {
            self.forget_refusals();
        }
    }

    fn forget_refusals(&mut self) {
        (self.refusals, self.strikes) = (0, 0);
        (self.refusal, self.refused_since) = (None, None);
    }

    /// Records the expiry that a node reported for this token.
    pub(super) fn on_expiry(&mut self, token: &Token, left: Duration, now: Duration, random: u64) {
        if let Some(current) = self.with_serial(token) {
            let planned = current.renew_at;
            current.ends_at = Some(now.saturating_add(left));
            current.plan(now, random);
            // Otherwise each new connection would postpone the renewal.
            current.renew_at = planned.into_iter().chain(current.renew_at).min();
        }
    }

    /// Records that this token did not reach a node, so it may expire while the client is offline.
    pub(super) fn on_no_response(&mut self, token: &Token) {
        if let Some(current) = self.with_serial(token) {
            current.excused = true;
        }
    }

    /// Records that a node refused this token. `counts` is false if the connection continues with
    /// an older one.
    pub(super) fn on_refused(
        &mut self,
        token: &Token,
        error: &ServerError,
        counts: bool,
        at: Stamp,
    ) {
        let Some(current) = self.with_serial(token) else {
            return;
        };
        // A short-lived token may expire while a slow node holds the request.
        let fresh = current.lifetime.map_or(FRESH, |most| FRESH.min(most / 2));
        let is_strike = counts && !current.excused && at.since(current.received) < fresh;
        let is_news = current.unusable_since.is_none();
        current.unusable_since.get_or_insert(at.monotonic);
        current.excused = true;
        self.refusal = Some(Box::new(error.clone()));
        self.refused_since.get_or_insert(at.monotonic);
        self.reason = Some(TokenReason::Refused);
        if !is_news {
            return;
        }
        self.strikes += u32::from(is_strike);
        if self.strikes >= STRIKES {
            self.ended.clone_from(&self.refusal);
        }
        let last = self.last_refused_at.replace(at.monotonic);
        self.not_before = match self.refusals {
            0 => last.map_or(at.monotonic, |last| last.saturating_add(SPACING)),
            1..=STRIKES => at.monotonic.saturating_add(SPACING),
            _ => at.monotonic.saturating_add(MAX_PAUSE),
        };
        self.refusals = self.refusals.saturating_add(1);
    }

    /// Records that a node refused a topic to this token, for an operation that began when `calls`
    /// was `since`. Returns whether a newer token may help, and if so requests one. Without a
    /// topic, any later call could have granted the operation.
    pub(super) fn on_denied(
        &mut self,
        token: &Token,
        topic: Option<&TopicName>,
        since: u64,
    ) -> bool {
        if token.call > since && topic.is_none_or(|topic| token.topics.contains(topic)) {
            return false;
        }
        if self.calls > since.max(token.call)
            && topic.is_none_or(|topic| self.named.contains(topic))
        {
            self.wanted = self.wanted.max(self.calls);
            self.reason.get_or_insert(TokenReason::Refused);
        } else {
            self.request_token(TokenReason::Refused);
            self.not_before = self.not_before.max(self.next_for_topic);
        }
        true
    }

    /// Requests a new token now. Returns the number of the first call that satisfies the request.
    pub(super) fn on_refresh(&mut self) -> u64 {
        self.request_token(TokenReason::Expiring);
        self.urgent = true;
        self.wanted
    }

    /// Makes any needed call at once, because the network may be back.
    pub(super) fn on_retry(&mut self) {
        self.failures = 0;
        // A token that is fetched within the second of a revocation would be one more strike.
        let awaits_spacing = self.strikes > 0 && self.running_since.is_none();
        match self.last_refused_at.filter(|_| awaits_spacing) {
            Some(at) => self.not_before = self.not_before.min(at.saturating_add(SPACING)),
            None => self.urgent |= self.calls > 0 && self.needs_call(),
        }
    }

    /// Starts over after tokens were refused for good. A logout and a change of user stay final.
    pub(super) fn reopen(&mut self) {
        if self.ended.is_some() && self.ended == self.refusal {
            self.ended = None;
            self.forget_refusals();
            if let Some(current) = &mut self.current {
                // The same token is worth sending again, so that there is a new refusal to report.
                current.unusable_since = Some(Duration::ZERO);
            }
        }
    }
}
