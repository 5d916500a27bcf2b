//! Webhooks (docs/webhooks.md). The view has their settings and secrets. Shards get only their
//! patterns, which is all that applying an entry needs.

pub mod retention;

use std::collections::BTreeMap;

use crate::id::ShardId;
use crate::level::ACCESS_RECORDS;
use crate::name::{TopicName, TopicPattern};
use crate::secret::Secret;

/// The version of the view that created a hook. A new hook with an old name has a new ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HookId(pub u64);

/// What a hook receives. It is fixed at creation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HookFilter {
    pub topics: Vec<TopicPattern>,
    /// The rooms whose presence events it receives.
    pub presence: Vec<TopicPattern>,
    /// The topics of which it receives only the last message. Requires feature level 11.
    pub ends: Vec<TopicPattern>,
}

impl HookFilter {
    /// Returns true if the hook receives all messages of a topic, which may be `$events.ROOM`.
    pub fn reads(&self, topic: &TopicName) -> bool {
        match topic.events_room() {
            Some(room) => self.watches(&room),
            None => self.topics.iter().any(|pattern| pattern.matches(topic)),
        }
    }

    /// Returns true if the hook receives the last message of a topic, and no other.
    pub fn reads_only_end(&self, topic: &TopicName) -> bool {
        self.ends.iter().any(|pattern| pattern.matches(topic)) && !self.reads(topic)
    }

    /// Returns true if the hook may receive messages from this one of `shards` shards. Only a hook
    /// without wildcards can be limited to some shards.
    pub fn may_read_shard(&self, shard: ShardId, shards: u32) -> bool {
        let topics = self
            .topics
            .iter()
            .chain(&self.ends)
            .map(TopicPattern::topic);
        let events = (self.presence.iter()).map(|room| room.topic()?.events());
        (topics.chain(events)).any(|topic| topic.is_none_or(|topic| topic.shard(shards) == shard))
    }

    /// Returns true if the hook receives the presence events of a room.
    pub fn watches(&self, room: &TopicName) -> bool {
        self.presence.iter().any(|pattern| pattern.matches(room))
    }
}

/// The body and signature of a hook's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookFormat {
    /// Standard Webhooks.
    Standard,
    /// Pusher's webhooks. The URL and the secret come from the configuration of the sending node.
    Pusher { app_id: String },
}

/// A replaced secret, which also signs until a wall-clock time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldSecret {
    pub secret: Secret,
    pub until_ms: u64,
}

/// When something was done, and by whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub wall_ms: u64,
    /// The caller's subject, which is empty for a caller without a credential.
    pub by: String,
}

/// A webhook.
#[derive(Clone, PartialEq, Eq)]
pub struct Hook {
    pub name: String,
    pub url: String,
    pub filter: HookFilter,
    pub format: HookFormat,
    /// The maximum number of items in a request.
    pub batch: u32,
    /// The maximum number of requests that each node has in flight.
    pub parallel: u32,
    pub paused: bool,
    pub secret: Secret,
    /// The replaced secrets, newest first. Below feature level 11 there is at most one.
    pub old_secrets: Vec<OldSecret>,
    /// The number of its changes since feature level 11.
    pub revision: u64,
    /// Its creation, unless that was below feature level 11 or by the nodes themselves.
    pub made: Option<Stamp>,
    /// The last change of its URL or its secret, which decide who gets its messages.
    pub changed: Option<Stamp>,
}

/// Omits the URL, which may contain a token.
impl std::fmt::Debug for Hook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Hook({}, {:?})", self.name, self.filter)
    }
}

/// A change to a hook. Settings that are `None` stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HookChange {
    pub url: Option<String>,
    pub batch: Option<u32>,
    pub parallel: Option<u32>,
    pub paused: Option<bool>,
    pub rotate: Option<Rotation>,
    pub stamp: Option<Stamp>,
    /// Makes the change apply only to this revision of the hook.
    pub if_revision: Option<u64>,
}

/// A new secret, and the time at which it replaces the current one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    pub secret: Secret,
    pub wall_ms: u64,
}

/// How long a replaced secret still signs.
const OLD_SECRET_MS: u64 = 24 * 3_600_000;
/// The maximum number of replaced secrets that sign. It is part of the replicated format.
const MAX_OLD_SECRETS: usize = 4;
/// Operators cannot choose a name with this prefix.
const PUSHER_PREFIX: &str = "$pusher.";

impl Hook {
    /// Creates a hook with the default settings.
    pub fn new(name: String, url: String, filter: HookFilter, secret: Secret) -> Self {
        Self {
            name,
            url,
            filter,
            format: HookFormat::Standard,
            batch: 1,
            parallel: 16,
            paused: false,
            secret,
            old_secrets: Vec::new(),
            revision: 0,
            made: None,
            changed: None,
        }
    }

    /// Creates the hook of a Pusher app.
    pub fn pusher(app_id: &str, presence: Vec<TopicPattern>) -> Self {
        let (name, app_id) = (format!("{PUSHER_PREFIX}{app_id}"), app_id.to_owned());
        let filter = HookFilter {
            presence,
            ..HookFilter::default()
        };
        Self {
            format: HookFormat::Pusher { app_id },
            batch: 100,
            ..Self::new(name, String::new(), filter, Secret::default())
        }
    }

    /// Returns true if the hook comes from the nodes' configuration.
    pub fn is_internal(&self) -> bool {
        self.format != HookFormat::Standard
    }

    /// Iterates over the secrets that sign a request now, newest first.
    pub fn secrets(&self, wall_ms: u64) -> impl Iterator<Item = &Secret> {
        let old = (self.old_secrets.iter()).filter(move |old| wall_ms < old.until_ms);
        std::iter::once(&self.secret).chain(old.map(|old| &old.secret))
    }

    /// Returns the hook after a change at a feature level. Repeating it has no further effect.
    #[must_use]
    pub fn changed(&self, change: &HookChange, level: u32) -> Self {
        if change.if_revision.is_some_and(|seen| seen != self.revision) {
            return self.clone();
        }
        let mut hook = Self {
            url: change.url.as_ref().unwrap_or(&self.url).clone(),
            batch: change.batch.unwrap_or(self.batch),
            parallel: change.parallel.unwrap_or(self.parallel),
            paused: change.paused.unwrap_or(self.paused),
            ..self.clone()
        };
        if let Some(Rotation { secret, wall_ms }) = change.rotate
            && secret != self.secret
        {
            let keeps_older = level >= ACCESS_RECORDS;
            let older = &mut hook.old_secrets;
            older.retain(|old| keeps_older && wall_ms < old.until_ms);
            // After a series of rotations whose output was lost, the oldest secret is the deployed one.
            if older.len() >= MAX_OLD_SECRETS {
                older.remove(older.len() - 2);
            }
            let replaced = OldSecret {
                secret: std::mem::replace(&mut hook.secret, secret),
                until_ms: wall_ms.saturating_add(OLD_SECRET_MS),
            };
            older.insert(0, replaced);
        }
        if hook.url != self.url || hook.secret != self.secret {
            hook.changed.clone_from(&change.stamp);
        }
        if level >= ACCESS_RECORDS && hook != *self {
            hook.revision += 1;
        }
        hook
    }

    /// Validates the settings. Every replica applies this to commands, so it must not change.
    pub fn check(&self) -> Result<(), &'static str> {
        let name = match self.format {
            HookFormat::Standard => check_url(&self.url).map(|()| self.name.as_str())?,
            HookFormat::Pusher { .. } => self.name.strip_prefix(PUSHER_PREFIX).unwrap_or(""),
        };
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let HookFilter {
            topics,
            presence,
            ends,
        } = &self.filter;
        let mut patterns = topics.iter().chain(presence).chain(ends);
        if !(1..=64).contains(&name.len()) || !name.bytes().all(is_allowed) {
            Err("a hook's name must have 1 to 64 characters of a-z, A-Z, 0-9, `.`, `_`, `-`")
        } else if !(1..=16).contains(&patterns.clone().count()) {
            Err("a hook needs 1 to 16 patterns of --topic, --ends and --presence")
        } else if patterns.any(|pattern| pattern.as_str().starts_with('$')) {
            Err("topics that begin with `$` are reserved: for presence events, use --presence ROOM")
        } else if !(1..=1_000).contains(&self.batch) {
            Err("`batch` must be from 1 to 1000")
        } else if !(1..=256).contains(&self.parallel) {
            Err("`parallel` must be from 1 to 256")
        } else {
            Ok(())
        }
    }
}

fn check_url(url: &str) -> Result<(), &'static str> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if !matches!(&*scheme.to_ascii_lowercase(), "http" | "https") || authority.is_empty() {
        Err("a hook's URL must begin with http:// or https:// and a host")
    } else if authority.contains('@') {
        Err("a hook's URL must not have a user name: verify the signature of requests instead")
    } else if url.len() > 2_048 || !url.bytes().all(|byte| byte.is_ascii_graphic()) {
        Err("a hook's URL can have at most 2048 ASCII characters, and no spaces")
    } else {
        Ok(())
    }
}

/// The hooks of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hooks {
    /// The version of the view that last created or deleted a hook.
    pub version: u64,
    pub rows: BTreeMap<HookId, Hook>,
}

impl Hooks {
    /// The hooks of a cluster that never had any.
    pub const NONE: &'static Self = &Self {
        version: 0,
        rows: BTreeMap::new(),
    };
    /// Maximum number of hooks that operators can create.
    pub const MAX: usize = 32;
    /// Maximum number of hooks from the nodes' configuration.
    pub const MAX_INTERNAL: usize = 256;

    /// Looks up a hook by name.
    pub fn named(&self, name: &str) -> Option<(HookId, &Hook)> {
        let found = self.rows.iter().find(|(_, hook)| hook.name == name);
        found.map(|(id, hook)| (*id, hook))
    }

    /// Returns the part that shards replicate.
    pub fn table(&self) -> HookTable {
        let rows = self.rows.iter();
        HookTable {
            version: self.version,
            rows: rows.map(|(id, hook)| (*id, hook.filter.clone())).collect(),
        }
    }
}

/// The patterns of all hooks, as of one [`Hooks::version`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HookTable {
    pub version: u64,
    pub rows: BTreeMap<HookId, HookFilter>,
}

impl HookTable {
    /// Returns true if some hook receives the presence events of a room.
    pub fn watches(&self, room: &TopicName) -> bool {
        self.rows.values().any(|filter| filter.watches(room))
    }

    /// Returns true if some hook receives presence events.
    pub fn has_presence(&self) -> bool {
        self.rows.values().any(|filter| !filter.presence.is_empty())
    }

    /// Iterates over the hooks that receive the messages of a topic.
    pub fn readers(&self, topic: &TopicName) -> impl Iterator<Item = HookId> {
        let rows = self.rows.iter();
        rows.filter_map(|(id, filter)| filter.reads(topic).then_some(*id))
    }
}
