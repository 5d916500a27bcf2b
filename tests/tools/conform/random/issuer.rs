//! The application's token endpoint, which the driver's token function calls.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};

use super::names::{CHANGING, HOME, Names};

/// The nodes of a run trust tokens that are signed with this.
pub(super) const SECRET: &str = "the-secret-of-the-randomized-conformance-test";
/// A cache returns its token for this long after it has expired or was revoked.
const STALE_PERIOD: Duration = Duration::from_secs(3);
/// A revocation also covers the tokens that are issued later in the same second.
const REVOKED_AHEAD: Duration = Duration::from_secs(1);

/// How the endpoint makes tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Policy {
    pub(super) lifetime: Duration,
    /// A token lists only the rooms of the topics that the call names.
    pub(super) on_demand: bool,
    /// It returns the same token until some time after that became useless, as the SDKs of some issuers do.
    pub(super) cached: bool,
    /// A token ends with a line feed.
    pub(super) padded: bool,
}

/// What goes wrong in the token function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenFault {
    /// The next call never returns.
    Hangs,
    /// The result of the next call arrives this much later.
    Lags(Duration),
    /// All calls throw for this long.
    Throws(Duration),
    /// All calls return a login page for this long.
    Garbles(Duration),
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Response {
    /// The function returns `token` after `delay`. Both `token` and `user` are `None` after a sign-out.
    Token {
        token: Option<String>,
        user: Option<String>,
        delay: Duration,
    },
    Page,
    Error,
    Never,
}

/// The users and rooms as the application's server knows them. Times count from the beginning of the run.
pub(super) struct Issuer {
    names: Names,
    policy: Policy,
    /// The empty name is an anonymous user, and `None` one who has signed out for good.
    user: Option<String>,
    rooms: BTreeSet<usize>,
    /// What goes wrong, and since when.
    token_fault: Option<(TokenFault, Duration)>,
    /// A token, and until when it is returned.
    cache: Option<(String, Duration)>,
    /// When the last revocation was confirmed.
    revoked_at: Option<Duration>,
}

impl Issuer {
    pub(super) fn new(names: Names, policy: Policy, user: String) -> Self {
        let rooms = BTreeSet::from([HOME, CHANGING[0], CHANGING[1]]);
        Self {
            names,
            policy,
            user: Some(user),
            rooms,
            token_fault: None,
            cache: None,
            revoked_at: None,
        }
    }

    /// The user who is logged in, if there is one.
    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_deref().filter(|user| !user.is_empty())
    }

    pub(super) fn set_user(&mut self, user: Option<String>) {
        (self.user, self.cache) = (user, None);
    }

    pub(super) fn set_room(&mut self, room: usize, granted: bool) {
        self.rooms.retain(|other| *other != room);
        self.rooms.extend(granted.then_some(room));
        self.cache = None;
    }

    pub(super) fn set_fault(&mut self, token_fault: Option<TokenFault>, now: Duration) {
        self.token_fault = token_fault.map(|token_fault| (token_fault, now));
    }

    pub(super) fn revoked(&mut self, now: Duration) {
        self.revoked_at = Some(now);
        if let Some((_, until)) = &mut self.cache {
            *until = (*until).min(now + STALE_PERIOD);
        }
    }

    /// Returns the topic prefixes that the user may currently use.
    pub(super) fn rights(&self) -> Vec<String> {
        let rooms = self.rooms.iter().copied();
        self.names.rights(rooms.filter(|_| self.user().is_some()))
    }

    /// Responds to a call that names these topics.
    pub(super) fn call(&mut self, topics: &[&str], now: Duration) -> Result<Response> {
        let delay = match self.token_fault {
            Some((TokenFault::Throws(time), since)) if now < since + time => {
                return Ok(Response::Error);
            }
            Some((TokenFault::Garbles(time), since)) if now < since + time => {
                return Ok(Response::Page);
            }
            Some((TokenFault::Hangs, _)) => None,
            Some((TokenFault::Lags(time), _)) => Some(time),
            _ => Some(Duration::ZERO),
        };
        self.token_fault = None;
        let Some(delay) = delay else {
            return Ok(Response::Never);
        };
        let user = self.user.clone();
        let token = match user.as_deref() {
            None | Some("") => user.clone(),
            Some(user) => Some(self.token(user, topics, now)?),
        };
        Ok(Response::Token { token, user, delay })
    }

    fn token(&mut self, user: &str, topics: &[&str], now: Duration) -> Result<String> {
        if let Some((token, _)) = self.cache.as_ref().filter(|(_, until)| now < *until) {
            return Ok(token.clone());
        }
        let named = |prefix: &String| topics.iter().any(|topic| topic.starts_with(prefix));
        let prefixes = self.rooms.iter().map(|room| self.names.prefix(*room));
        let granted = prefixes.filter(|prefix| !self.policy.on_demand || named(prefix));
        let patterns: Vec<String> = granted.map(|prefix| prefix + ">").collect();
        let rights = json!({"subscribe": patterns, "publish": patterns});
        let mut token = sign(user, &rights, self.policy.lifetime)?;
        if self.policy.padded {
            token.push('\n');
        }
        if self.policy.cached {
            let revoked_at = self.revoked_at.filter(|at| now < *at + REVOKED_AHEAD);
            let useless_at = revoked_at.unwrap_or(now + self.policy.lifetime);
            self.cache = Some((token.clone(), useless_at + STALE_PERIOD));
        }
        Ok(token)
    }
}

/// Makes a token that is valid from now on.
pub(super) fn sign(user: &str, rights: &Value, lifetime: Duration) -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let claims = json!({"sub": user, "iat": now.as_secs(), "exp": (now + lifetime).as_secs(), "fanfare": rights});
    let key = EncodingKey::from_secret(SECRET.as_bytes())?;
    Ok(jsonwebtoken::encode(&Header::default(), &claims, &key)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_from_the_second_of_a_revocation_does_not_stay_in_the_cache() {
        let policy = Policy {
            lifetime: Duration::from_secs(600),
            on_demand: true,
            cached: true,
            padded: false,
        };
        let names = Names("ws1".to_owned());
        let topic = names.chat(HOME).name;
        let mut issuer = Issuer::new(names, policy, "anna".to_owned());
        let at = Duration::from_millis;
        issuer.revoked(at(10_000));
        let revoked = issuer.call(&[], at(10_200)).unwrap();
        // A new token would differ, because it would grant this topic.
        assert_eq!(issuer.call(&[&topic], at(11_000)).unwrap(), revoked);
        let valid = issuer.call(&[&topic], at(14_000)).unwrap();
        assert_ne!(valid, revoked);
        assert_eq!(issuer.call(&[], at(100_000)).unwrap(), valid);
    }
}
