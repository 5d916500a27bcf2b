//! `fanfare.v1.HookAdmin`, which manages webhooks and push devices.

use std::fmt;

use fanfare_types::hook::retention::HookRetention;
use fanfare_types::hook::{Hook, Stamp};
use fanfare_types::id::ShardId;
use fanfare_types::name::{TopicName, TopicPattern};
use fanfare_types::outbound::call::{self, BlockedTopic, DeviceStatus, HookStatus};

use crate::caller::{Caller, Reply};
use crate::convert::wire::{Millis, Unindexed, wire, wire_names};
use crate::pb::v1 as pb;

/// Manages webhooks. The implementation must check that the caller has the `admin` grant.
pub trait HookAdmin: Send + Sync + 'static {
    /// Creates a hook, and returns once every shard has it.
    fn create_hook(&self, caller: Caller, request: NewHook) -> Reply<HookSecret>;

    /// Returns all hooks with their backlogs.
    fn hooks(&self, caller: Caller) -> Reply<HookList>;

    /// Changes, pauses or resumes a hook.
    fn update_hook(&self, caller: Caller, update: HookUpdate) -> Reply<()>;

    /// Replaces a hook's secret.
    fn rotate_hook(&self, caller: Caller, name: String) -> Reply<HookSecret>;

    /// Deletes a hook.
    fn delete_hook(&self, caller: Caller, name: String) -> Reply<()>;

    /// Returns the push devices of a subject.
    fn devices(&self, caller: Caller, subject: String) -> Reply<Vec<DeviceRow>>;

    /// Returns a page of the devices that a query selects.
    fn find_devices(&self, caller: Caller, query: DeviceQuery) -> Reply<DevicePage>;

    /// Removes the selected topics from a page of devices, and returns what it removed.
    fn remove_devices(&self, caller: Caller, query: DeviceQuery) -> Reply<DevicePage>;

    /// Counts the devices, and those that are silent since a restore.
    fn push_status(&self, caller: Caller) -> Reply<PushStatus>;

    /// Lets the silent devices receive notifications again.
    fn release_devices(&self, caller: Caller) -> Reply<()>;
}

/// A request to create a webhook. It needs at least one pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewHook {
    pub name: String,
    pub url: String,
    pub topics: Vec<TopicPattern>,
    /// The rooms whose presence events it receives.
    pub presence: Vec<TopicPattern>,
    /// The topics of which it receives only the last message. Requires feature level 11.
    pub ends: Vec<TopicPattern>,
    /// Items per request. The default is 1.
    pub batch: Option<u32>,
    /// Requests in flight per node. The default is 16.
    pub parallel: Option<u32>,
}

impl NewHook {
    /// Creates a request without patterns.
    pub fn new(name: impl Into<String>, url: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            url: url.into(),
            ..Self::default()
        }
    }
}

/// A change to a webhook. Settings that are `None` stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HookUpdate {
    pub name: String,
    pub url: Option<String>,
    pub batch: Option<u32>,
    pub parallel: Option<u32>,
    pub paused: Option<bool>,
}

impl HookUpdate {
    /// Creates an update that changes nothing.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }
}

/// A webhook's new secret. It cannot be retrieved again, and `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HookSecret {
    pub name: String,
    pub secret: String,
    /// What the hook's topics retain, the shortest age first.
    pub retention: Vec<HookRetention>,
}

impl HookSecret {
    /// Pairs a hook with its secret.
    pub fn new(name: String, secret: String, retention: Vec<HookRetention>) -> Self {
        Self {
            name,
            secret,
            retention,
        }
    }
}

impl fmt::Debug for HookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HookSecret({})", self.name)
    }
}

/// The webhooks of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HookList {
    /// Sorted by name.
    pub hooks: Vec<HookRow>,
    /// The shards whose leader did not respond. Their backlogs and errors are missing.
    pub missing_shards: Vec<ShardId>,
}

/// Whether a webhook is being delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HookState {
    Ok,
    Paused,
    /// The last request for some topic failed.
    Failing,
}

impl HookState {
    /// Returns the name that commands print.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Paused => "paused",
            Self::Failing => "failing",
        }
    }
}

/// A webhook and its backlog, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HookRow {
    pub name: String,
    /// Empty for the hook of a Pusher app, whose URL is in the nodes' configuration.
    pub url: String,
    pub topics: Vec<TopicPattern>,
    pub presence: Vec<TopicPattern>,
    pub ends: Vec<TopicPattern>,
    pub batch: u32,
    pub parallel: u32,
    pub state: HookState,
    /// The number of messages without a 2xx response.
    pub lag: u64,
    /// The age of the oldest of them, or 0.
    pub oldest_ms: u64,
    /// The number of messages that were reported in gaps.
    pub missed: u64,
    pub last_error: Option<String>,
    /// Up to three topics whose last request failed, the longest failure first.
    pub blocked: Vec<BlockedTopic>,
    /// The number of all such topics.
    pub blocked_topics: u64,
    /// Its creation, and the last change of its URL or secret. They are recorded from feature level 11.
    pub made: Option<Stamp>,
    pub changed: Option<Stamp>,
}

impl From<(&Hook, Option<&HookStatus>)> for HookRow {
    fn from((hook, status): (&Hook, Option<&HookStatus>)) -> Self {
        Self {
            name: hook.name.clone(),
            url: hook.url.clone(),
            topics: hook.filter.topics.clone(),
            presence: hook.filter.presence.clone(),
            ends: hook.filter.ends.clone(),
            batch: hook.batch,
            parallel: hook.parallel,
            state: match status.and_then(|status| status.failing_ms) {
                _ if hook.paused => HookState::Paused,
                Some(_) => HookState::Failing,
                None => HookState::Ok,
            },
            lag: status.map_or(0, |status| status.lag),
            oldest_ms: status.map_or(0, |status| status.oldest_ms),
            missed: status.map_or(0, |status| status.missed),
            last_error: status.and_then(|status| status.last_error.clone()),
            blocked: status.map_or_else(Vec::new, |status| status.blocked.clone()),
            blocked_topics: status.map_or(0, |status| status.blocked_topics),
            made: hook.made.clone(),
            changed: hook.changed.clone(),
        }
    }
}

/// A device that receives push notifications, without its address or keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeviceRow {
    pub id: String,
    /// `web`, `fcm` or `apns`.
    pub kind: String,
    pub topics: Vec<TopicName>,
    pub last_error: Option<String>,
    /// Empty if it was registered without a token.
    pub subject: String,
    /// When its registration was last stored, unless that was below feature level 11.
    pub registered_ms: Option<u64>,
}

impl From<DeviceStatus> for DeviceRow {
    fn from(status: DeviceStatus) -> Self {
        Self {
            id: status.id.to_string(),
            kind: status.provider.as_str().to_owned(),
            topics: status.topics,
            last_error: status.last_error,
            subject: (*status.subject).to_owned(),
            registered_ms: (status.registered_ms > 0).then_some(status.registered_ms),
        }
    }
}

/// Selects push devices. All conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeviceQuery {
    /// The empty string selects the devices that were registered without a token.
    pub subject: Option<String>,
    /// The ID of a device.
    pub device: Option<String>,
    /// Selects the matching topics of a device. Without patterns, all its topics are selected.
    pub topics: Vec<TopicPattern>,
    /// Selects the registrations that were stored before this Unix time, or below feature level 11.
    pub before_ms: Option<u64>,
    /// The [`DevicePage::next_page_token`] of the previous page.
    pub page_token: Option<String>,
    /// Leaves out the shards whose leaders do not respond within 5 s, unless none responds.
    pub allow_partial: bool,
}

/// A part of the devices that a [`DeviceQuery`] selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DevicePage {
    /// Sorted by ID, each with only its selected topics. Any page may be empty.
    pub devices: Vec<DeviceRow>,
    /// `None` on the last page.
    pub next_page_token: Option<String>,
    /// The shards that [`DeviceQuery::allow_partial`] has left out.
    pub missing_shards: Vec<ShardId>,
}

impl From<call::DevicePage> for DevicePage {
    fn from(page: call::DevicePage) -> Self {
        Self {
            devices: page.devices.into_iter().map(DeviceRow::from).collect(),
            next_page_token: page.through.map(|id| id.to_string()),
            missing_shards: page.missing_shards,
        }
    }
}

/// The push devices of a cluster. A device counts once in each shard that has one of its topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PushStatus {
    pub devices: u64,
    /// The devices that were restored, and have neither registered again nor been released.
    pub silent: u64,
    /// The Unix time from which their logouts may be lost.
    pub copied_ms: Option<u64>,
    /// The shards whose leader did not respond. Their devices are not counted.
    pub missing_shards: Vec<ShardId>,
}

wire! {
    PushStatus = pb::PushStatus { devices, silent, copied_ms, missing_shards }
    () as () = pb::ReleaseDevicesResponse {}
    NewHook = pb::CreateHookRequest { name, url, topics in Unindexed, presence in Unindexed, ends in Unindexed, batch, parallel }
    HookUpdate = pb::UpdateHookRequest { name, url, batch, parallel, paused }
    HookSecret = pb::HookSecret { name, secret, retention }
    HookRetention as { pattern, presence, ephemeral, age: age_ms, count, bytes } = pb::HookRetention {
        pattern, presence, ephemeral, age_ms in Millis, count, bytes
    }
    HookList = pb::ListHooksResponse { hooks, missing_shards }
    HookRow = pb::Hook { name, url, topics, presence, ends, batch, parallel, state, lag, oldest_ms, missed, last_error, blocked, blocked_topics, made, changed }
    Stamp = pb::HookStamp { wall_ms, by }
    BlockedTopic = pb::BlockedTopic { topic, position, failing_ms, error }
    DeviceRow = pb::PushDevice { id, kind, topics, last_error, subject, registered_ms }
    DeviceQuery = pb::DeviceQuery { subject, device, topics in Unindexed, before_ms, page_token, allow_partial }
    DevicePage = pb::DevicePage { devices, next_page_token, missing_shards }
    Vec<DeviceRow> as devices = pb::ListDevicesResponse { devices }
    String as name = pb::RotateHookRequest { name }
    String as name = pb::DeleteHookRequest { name }
    String as subject = pb::ListDevicesRequest { subject }
    () as () = pb::UpdateHookResponse {}
    () as () = pb::DeleteHookResponse {}
}

wire_names! {
    HookState = pb::HookState { Ok, Paused, Failing }
}
