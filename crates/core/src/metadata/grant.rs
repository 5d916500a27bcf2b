//! Authorization: what a caller may do. It is checked on every subscribe, resume, poll and publish.

mod options;

use std::fmt;
use std::sync::Arc;

use crate::code::Code;
use crate::name::{TopicName, TopicPattern};
use crate::presence::{Join, MemberData, Who};
use crate::receipt::Refusal;

/// The SHA-256 of an API key. It is safe to store, because the key has 256 bits of entropy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyDigest(pub [u8; 32]);

impl fmt::Debug for KeyDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyDigest(…)")
    }
}

/// Identifies a secret or public key that signs tokens, by a prefix of its SHA-256.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SigningKeyId(pub u64);

impl fmt::Debug for SigningKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKeyId(…)")
    }
}

/// What a credential allows, or what anonymous callers are allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants {
    pub subscribe: Vec<TopicPattern>,
    pub publish: Vec<TopicPattern>,
    /// Topics that may only be polled and read page by page.
    pub history: Vec<TopicPattern>,
    /// Topics that may be joined, and whose members may be seen.
    pub presence: Vec<TopicPattern>,
    /// Topics that may be deleted, and whose messages may be deleted, whoever wrote them.
    pub delete: Vec<TopicPattern>,
    /// Topics on which a publish may name any author.
    pub author: Vec<TopicPattern>,
    /// Member data set by the token's issuer. If present, the client cannot supply different data.
    pub member_data: Option<MemberData>,
    pub admin: bool,
    pub open: Open,
    pub own: OwnPatterns,
}

/// How many patterns at the start of each list come from the credential itself. The default is all
/// of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnPatterns(Option<[u16; 6]>);

/// Whether a node runs without authentication, which allows everything except system topics. The
/// default is not to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Open {
    now: bool,
    /// True if the setting `insecure_open` is the source of the grants, and no credential.
    is_insecure: bool,
    /// The grants that remain once authentication is enforced, if known.
    closed: Option<Arc<Grants>>,
}

/// An operation on a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Subscribe to it, and read all retained messages.
    Subscribe,
    /// Poll it and read its history.
    Read,
    Publish,
    /// Join it, and see its members.
    Presence,
    /// Delete it, or any of its messages.
    Delete,
}

impl Act {
    fn description(self) -> &'static str {
        match self {
            Self::Subscribe => "subscribe to this topic",
            Self::Read => "read this topic",
            Self::Publish => "publish to this topic",
            Self::Presence => "join this topic or see its members (grant `presence`)",
            Self::Delete => "delete this topic or its messages (grant `delete` or `admin`)",
        }
    }
}

impl Grants {
    /// Returns the grants of a node without authentication.
    pub fn open() -> Self {
        Self {
            open: Open {
                now: true,
                is_insecure: false,
                closed: None,
            },
            admin: true,
            ..Self::default()
        }
    }

    /// Returns the grants that `insecure_open` gives. If the node is migrating to authentication,
    /// `closed` is what remains allowed afterwards.
    pub fn open_until(closed: Option<Self>) -> Self {
        let mut grants = Self::open();
        grants.open.is_insecure = true;
        grants.open.closed = closed.map(Arc::new);
        grants
    }

    /// Adds the topic grants of `others`, which do not count as [own](Self::own_patterns) ones.
    pub fn add_shared(&mut self, others: &Self) {
        let count = |list: &[TopicPattern]| u16::try_from(list.len()).unwrap_or(u16::MAX);
        self.own = OwnPatterns(self.own.0.or(Some(self.lists().map(count))));
        self.subscribe.extend_from_slice(&others.subscribe);
        self.publish.extend_from_slice(&others.publish);
        self.history.extend_from_slice(&others.history);
        self.presence.extend_from_slice(&others.presence);
        self.delete.extend_from_slice(&others.delete);
        self.author.extend_from_slice(&others.author);
    }

    /// Iterates over the patterns that a credential lists or has from `auth.user`. These tie it to
    /// a tenant, whereas those of `auth.anonymous` belong to everybody.
    pub fn own_patterns(&self) -> impl Iterator<Item = &TopicPattern> {
        let counts = self.own.0.unwrap_or([u16::MAX; 6]);
        let lists = self.lists().into_iter().zip(counts);
        lists.flat_map(|(list, count)| list.iter().take(count.into()))
    }

    fn lists(&self) -> [&[TopicPattern]; 6] {
        [
            &self.subscribe,
            &self.publish,
            &self.history,
            &self.presence,
            &self.delete,
            &self.author,
        ]
    }

    /// Returns true if the grants come from `insecure_open`, and end when that no longer applies.
    pub fn is_insecure(&self) -> bool {
        self.open.is_insecure
    }

    /// Returns true if nothing is allowed.
    pub fn allows_nothing(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true for an anonymous caller of a node that runs without authentication.
    pub fn is_open(&self) -> bool {
        self.open.now
    }

    /// Returns true if the operation is allowed on the topic. Publishing to system topics never is.
    pub fn may(&self, act: Act, topic: &TopicName) -> bool {
        if let Some(joined) = listed_topic(act, topic) {
            return self.may(Act::Presence, &joined);
        }
        // Presence events are for hooks, but erasing a user requires finding and deleting them.
        if topic.is_events() {
            return matches!(act, Act::Read | Act::Delete) && self.admin;
        }
        let any = |patterns: &[TopicPattern]| patterns.iter().any(|one| one.matches(topic));
        let open = self.open.now && !topic.is_system();
        open || match act {
            Act::Subscribe => any(&self.subscribe),
            Act::Read => any(&self.subscribe) || any(&self.history),
            Act::Publish => !topic.is_system() && any(&self.publish),
            Act::Presence => !topic.is_system() && any(&self.presence),
            Act::Delete => self.admin || (!topic.is_system() && any(&self.delete)),
        }
    }

    /// Returns true if one grant allows subscribing to, or reading, every topic of the pattern.
    pub fn may_follow(&self, act: Act, pattern: &TopicPattern) -> bool {
        let any = |grants: &[TopicPattern]| grants.iter().any(|one| one.covers(pattern));
        let open = self.open.now && !pattern.as_str().starts_with('$');
        let is_granted = any(&self.subscribe) || (act == Act::Read && any(&self.history));
        open || (is_granted && !pattern.is_events())
    }

    /// Returns true if the pattern will be refused once authentication is enforced.
    pub fn will_deny_pattern(&self, act: Act, pattern: &TopicPattern) -> bool {
        let closed = self.open.closed.as_ref();
        closed.is_some_and(|closed| !closed.may_follow(act, pattern))
    }

    /// Returns true if publishing is allowed to at least one topic that matches the pattern.
    pub fn may_publish_within(&self, pattern: &TopicPattern) -> bool {
        self.open.now || self.publish.iter().any(|one| one.overlaps(pattern))
    }

    /// Returns true if the operation will be refused once authentication is enforced.
    pub fn will_deny(&self, act: Act, topic: &TopicName) -> bool {
        let closed = self.open.closed.as_ref();
        closed.is_some_and(|closed| !closed.may(act, topic))
    }

    /// Returns true if the admin services will be refused once authentication is enforced.
    pub fn will_deny_admin(&self) -> bool {
        let closed = self.open.closed.as_ref();
        closed.is_some_and(|closed| !closed.admin)
    }
}

/// If the operation reads a member list, returns the topic whose members it lists.
fn listed_topic(act: Act, topic: &TopicName) -> Option<TopicName> {
    let reads = matches!(act, Act::Subscribe | Act::Read);
    reads.then(|| topic.joined()).flatten()
}

/// The identity and grants of a caller, derived from its credential or the lack of one. Sessions,
/// publishes, polls and admin calls are all authorized by this alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// The caller's identity, or `None` if it presented no credential.
    pub subject: Option<Arc<str>>,
    pub grants: Arc<Grants>,
    /// When the token was issued, if it has `iat`, and when the rights expire, in Unix
    /// milliseconds.
    pub issued_ms: Option<u64>,
    pub expires_ms: Option<u64>,
    /// The API key, if the credential was one.
    pub key: Option<KeyDigest>,
    /// The key that signed the token, if the credential was one. The rights end when that key is
    /// withdrawn.
    pub signed_by: Option<SigningKeyId>,
}

impl Rights {
    /// Returns the rights of a caller without a credential.
    pub fn anonymous(grants: Arc<Grants>) -> Self {
        Self {
            grants,
            ..Self::default()
        }
    }

    /// Adds the topic grants of `others` to these rights.
    #[must_use]
    pub fn and(mut self, others: &Grants) -> Self {
        if others.allows_nothing() {
            return self;
        }
        Arc::make_mut(&mut self.grants).add_shared(others);
        self
    }

    /// Returns true if the credential is a token, or a signature of a dialect.
    pub fn is_token(&self) -> bool {
        let is_signed = self.signed_by.is_some() || self.issued_ms.is_some();
        self.key.is_none() && (is_signed || self.subject.is_some())
    }

    /// Refuses an operation that is not allowed. The error does not reveal whether the topic
    /// exists.
    pub fn check(&self, act: Act, topic: &TopicName) -> Result<(), Refusal> {
        if self.grants.may(act, topic) {
            return Ok(());
        }
        if let Some(joined) = listed_topic(act, topic) {
            let checked = self.check(Act::Presence, &joined);
            return checked.map_err(|refusal| refusal.topic(topic.clone()));
        }
        // No credential would allow these, so the error must not ask for one.
        let never = matches!(act, Act::Publish | Act::Presence);
        let is_reserved = topic.is_system() && (never || self.grants.open.now);
        let refusal = if is_reserved {
            let why = "topics that begin with `$` are reserved for the system";
            Refusal::new(Code::InvalidTopic, why).field("topic")
        } else {
            self.permission_error(act.description())
        };
        Err(refusal.topic(topic.clone()))
    }

    /// Refuses a pattern that no single grant covers.
    pub fn check_pattern(&self, act: Act, pattern: &TopicPattern) -> Result<(), Refusal> {
        if self.grants.may_follow(act, pattern) {
            return Ok(());
        }
        let refusal = self.permission_error("read this pattern: one grant must cover all of it");
        Err(refusal.field("pattern").topic_as_sent(pattern.as_str()))
    }

    /// Returns the identity and data with which the caller joins a topic. Only trusted callers may
    /// choose a member ID, since anyone could otherwise impersonate a user.
    pub fn visitor(&self, join: &Join) -> Result<(Who, Option<MemberData>), Refusal> {
        let invalid = |field, why| Refusal::new(Code::InvalidArgument, why).field(field);
        let id = match (&self.subject, self.key) {
            (Some(subject), None) => {
                let named = join.member.as_ref();
                if named.is_some_and(|named| named.as_str() != &**subject) {
                    let why = "must be the `sub` of the token, or be left out";
                    return Err(invalid("member", why));
                }
                subject.parse().ok()
            }
            (None, _) if !self.grants.open.now => None,
            _ => join.member.clone(),
        };
        let Some(id) = id.filter(|_| !join.guest) else {
            return Ok((Who::Guest, None));
        };
        match (&self.grants.member_data, &join.data) {
            (Some(from_token), Some(from_client)) if from_token != from_client => {
                Err(invalid("data", "leave it out: the token has `member_data`"))
            }
            (from_token, from_client) => Ok((
                Who::Member(id),
                from_token.as_ref().or(from_client.as_ref()).cloned(),
            )),
        }
    }

    /// Refuses a caller that may not use the admin services.
    pub fn check_admin(&self) -> Result<(), Refusal> {
        match self.grants.admin {
            true => Ok(()),
            false => Err(self.permission_error("administer the cluster (grant `admin`)")),
        }
    }

    /// Refuses an anonymous caller that may not publish anywhere, before its batch or stream is
    /// read.
    pub fn check_publisher(&self) -> Result<(), Refusal> {
        let any = self.grants.open.now || !self.grants.publish.is_empty();
        match any || self.subject.is_some() {
            true => Ok(()),
            false => Err(self.permission_error("publish")),
        }
    }

    /// Refuses rights that have expired.
    pub fn check_time(&self, wall_ms: u64) -> Result<(), Refusal> {
        match self.expires_ms {
            Some(end) if wall_ms >= end => {
                // A client cannot refresh an API key, so an expired key is treated as revoked.
                let code = match self.key {
                    Some(_) => Code::Unauthenticated,
                    None => Code::TokenExpired,
                };
                Err(Refusal::new(code, code.title()))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn permission_error(&self, what: &str) -> Refusal {
        match self.subject {
            // An anonymous caller can fix this by authenticating.
            None => Refusal::new(
                Code::Unauthenticated,
                format!("a credential is required to {what}"),
            ),
            Some(_) => Refusal::new(
                Code::Forbidden,
                format!("your credentials do not allow you to {what}"),
            ),
        }
    }
}

#[cfg(test)]
mod tests;
