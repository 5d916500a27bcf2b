//! Sends the calls about hooks and devices to the leaders of the shards, with one call for each node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::grant::Rights;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::level::{AUDIT_REPLAY, DEVICE_REMOVAL, OUTBOUND};
use fanfare_core::link::ReadError;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outbound::GoneDevice;
use fanfare_core::outbound::call::{Call, DevicePage, DeviceStatus, OutboundStatus, Reply};
use fanfare_core::outbound::stamps::stamp_above;
use fanfare_core::position::Position;
use fanfare_core::push::device::{Device, DeviceFilter, DeviceId};
use fanfare_core::receipt::Refusal;
use fanfare_core::view::View;
use fanfare_host::{Clock, Rng, within};
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::watch;

use crate::Edge;
use crate::directory::{Directory, no_shards};
use crate::leader_call::LEADER_TIMEOUT;

/// The delay before the shards without a response are asked again.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Superseded requests wait for a random time below this, so that they do not collide again.
const SUPERSEDED_DELAY_MS: u64 = 20;

/// The leaders of all shards. Its methods check no permissions, and are safe to repeat.
#[derive(Clone)]
pub struct Leaders {
    directory: Arc<Directory>,
    clock: Arc<dyn Clock>,
    rng: Arc<dyn Rng>,
    view: watch::Receiver<Arc<View>>,
    allows_partial: bool,
}

/// Calls to several shards.
#[derive(Default)]
struct Calls {
    open: BTreeMap<ShardId, Call>,
    /// The calls with a response, which are repeated if another one is superseded.
    closed: Vec<(ShardId, Call)>,
    superseded_by: Option<u64>,
    /// A superseded call counts as done, and is not repeated with a higher stamp.
    yields: bool,
    replies: Vec<Reply>,
    refusal: Option<Refusal>,
    /// A status with an older hook table does not count as a response.
    min_hooks_version: u64,
}

impl Edge {
    /// Returns the handle for calls about hooks and devices.
    pub fn leaders(&self) -> Leaders {
        Leaders {
            directory: Arc::clone(self.directory()),
            clock: Arc::clone(&self.deps().clock),
            rng: Arc::clone(&self.deps().rng),
            view: self.deps().view.clone(),
            allows_partial: false,
        }
    }
}

impl Leaders {
    /// Sets whether searches and removals of devices leave out the shards that do not respond.
    #[must_use]
    pub fn allow_partial(self, allows_partial: bool) -> Self {
        Self {
            allows_partial,
            ..self
        }
    }

    /// Stores a device in the shards of its topics, and removes it from all others.
    /// Calls `on_displaced` once for each other subject that lost it, even if some shards fail.
    /// Returns true if the device has lost a topic or an owner.
    pub async fn register(
        &self,
        mut device: Device,
        rights: &Rights,
        on_displaced: impl Fn(&str),
    ) -> Result<bool, Refusal> {
        let (id, is_removal) = (device.address.id(), device.topics.is_empty());
        let mut by_shard = BTreeMap::<_, Vec<TopicName>>::new();
        for topic in std::mem::take(&mut device.topics) {
            let shard = self.directory.shard_of(&topic).ok_or_else(no_shards)?;
            by_shard.entry(shard).or_default().push(topic);
        }
        let stamp = self.stamp_above(0);
        let mut calls = self.to_all(&Call::Remove {
            device: id,
            stamp,
            is_gone: false,
        });
        for (shard, topics) in by_shard {
            let allows = |pattern: &&TopicPattern| topics.iter().any(|one| pattern.matches(one));
            let granted = rights
                .grants
                .own_patterns()
                .filter(allows)
                .cloned()
                .collect();
            let (device, issued_ms) = (
                Device {
                    topics,
                    ..device.clone()
                },
                rights.issued_ms,
            );
            calls.open.insert(
                shard,
                Call::Register {
                    device,
                    issued_ms,
                    granted,
                    stamp,
                },
            );
        }
        let result = self.settle(&mut calls).await;
        let displaced: BTreeSet<&str> = calls
            .replies
            .iter()
            .filter_map(|reply| reply.previous_owner.as_deref())
            .filter(|owner| **owner != *device.subject)
            .collect();
        for owner in displaced {
            on_displaced(owner);
        }
        if let Some(field) = device.address.single_use_field()
            && !is_removal
            && calls.replies.iter().any(|reply| reply.is_gone)
        {
            // Only the shards that had the device know this, so others may have stored it.
            self.remove(id).await?;
            let why = format!(
                "the push service no longer knows this `{field}`: end the subscription or delete \
                 the token, and register a new one"
            );
            return Err(Refusal::new(Code::InvalidArgument, why).field(field));
        }
        result.map(|()| calls.replies.iter().any(|reply| reply.is_narrowed))
    }

    async fn remove(&self, device: DeviceId) -> Result<(), Refusal> {
        let calls = self.to_all(&Call::Remove {
            device,
            stamp: self.stamp_above(0),
            is_gone: false,
        });
        self.complete(calls).await.map(drop)
    }

    /// Removes a device that its provider no longer knows, unless it has registered since.
    pub async fn remove_gone(&self, GoneDevice { id, stamp }: GoneDevice) -> Result<(), Refusal> {
        let mut calls = self.to_all(&Call::Remove {
            device: id,
            stamp,
            is_gone: true,
        });
        calls.yields = true;
        self.complete(calls).await.map(drop)
    }

    /// Removes a subject's registrations for these patterns, or all without any. The metadata group
    /// must have recorded the revocation.
    pub async fn revoke(
        &self,
        subject: &str,
        patterns: Vec<TopicPattern>,
        revoked_ms: u64,
    ) -> Result<(), Refusal> {
        if self.check_level().is_err() {
            return Ok(());
        }
        let call = Call::Revoke {
            subject: subject.into(),
            patterns,
            revoked_ms,
        };
        self.complete(self.to_all(&call)).await.map(drop)
    }

    /// Records that a subject has seen a topic up to a position.
    pub async fn seen(
        &self,
        subject: &str,
        topic: TopicName,
        position: Position,
    ) -> Result<(), Refusal> {
        let shard = self.directory.shard_of(&topic).ok_or_else(no_shards)?;
        let mut calls = Calls::default();
        calls.open.insert(
            shard,
            Call::Seen {
                subject: subject.into(),
                topic,
                position,
            },
        );
        self.complete(calls).await.map(drop)
    }

    /// Lists the devices of a subject.
    pub async fn devices(&self, subject: &str) -> Result<Vec<DeviceStatus>, Refusal> {
        let replies = self
            .complete(self.to_all(&Call::Devices(subject.into())))
            .await?;
        // Binaries of feature level 10 do not report the subject.
        let owned = |row| DeviceStatus {
            subject: subject.into(),
            ..row
        };
        let rows = replies.into_iter().flat_map(|reply| reply.devices);
        Ok(DeviceStatus::merge(rows.map(owned)))
    }

    /// Lists a page of the devices after `after` that a filter selects.
    pub async fn find_devices(
        &self,
        filter: &DeviceFilter,
        after: Option<DeviceId>,
    ) -> Result<DevicePage, Refusal> {
        self.require_level(DEVICE_REMOVAL, "searches and removals of devices")?;
        let filter = filter.clone();
        let mut calls = self.to_all(&Call::Find { filter, after });
        let settled = self.settle(&mut calls).await;
        // A shard that has refused the call is closed, but has no reply.
        let has_only_replies =
            !calls.replies.is_empty() && calls.replies.len() == calls.closed.len();
        if !(self.allows_partial && has_only_replies) {
            settled?;
        }
        Ok(DevicePage {
            missing_shards: calls.open.into_keys().collect(),
            ..DevicePage::merge(calls.replies)
        })
    }

    /// Removes what [`Self::find_devices`] has listed as `page`.
    pub(crate) async fn prune_devices(
        &self,
        filter: &DeviceFilter,
        after: Option<DeviceId>,
        page: &DevicePage,
    ) -> Result<(), Refusal> {
        let mut calls = self.to_all(&Call::Prune {
            filter: filter.clone(),
            after,
            through: page.through,
        });
        calls
            .open
            .retain(|shard, _| !page.missing_shards.contains(shard));
        self.complete(calls).await.map(drop)
    }

    /// Ends the silence of restored devices.
    pub async fn release_devices(&self) -> Result<(), Refusal> {
        self.require_level(AUDIT_REPLAY, "releases of devices")?;
        self.complete(self.to_all(&Call::Release)).await.map(drop)
    }

    /// Returns the status of the shards that respond in time, and lists the others.
    pub async fn status(&self, timeout: Duration) -> (OutboundStatus, Vec<ShardId>) {
        if self.check_level().is_err() {
            return Default::default();
        }
        let mut calls = self.to_all(&Call::Status);
        self.run(&mut calls, timeout).await;
        let parts: Vec<_> = calls
            .replies
            .into_iter()
            .filter_map(|reply| reply.status)
            .collect();
        (
            OutboundStatus::merge(&parts),
            calls.open.into_keys().collect(),
        )
    }

    /// Waits until every shard has this version of the hooks.
    pub async fn await_hooks(&self, version: u64) -> Result<(), Refusal> {
        let calls = Calls {
            min_hooks_version: version,
            ..self.to_all(&Call::Status)
        };
        self.complete(calls).await.map(drop)
    }

    /// Fails with `not_ready` unless the feature level allows hooks and devices.
    pub fn check_level(&self) -> Result<(), Refusal> {
        self.require_level(OUTBOUND, "webhooks and push")
    }

    fn require_level(&self, level: u32, features: &str) -> Result<(), Refusal> {
        let view = self.view.borrow();
        if view.shards.is_empty() {
            return Err(no_shards());
        }
        if view.level >= level {
            return Ok(());
        }
        let why = format!(
            "{features} need feature level {level}, and the cluster is at {}: `fanfare \
             cluster upgrade` raises it once every node runs the new version",
            view.level
        );
        Err(Refusal::new(Code::NotReady, why))
    }

    fn stamp_above(&self, floor: u64) -> u64 {
        stamp_above(floor, self.clock.wall_ms(), self.rng.next_u64())
    }

    fn to_all(&self, call: &Call) -> Calls {
        let shards = self.directory.shards().into_iter();
        Calls {
            open: shards.map(|shard| (shard, call.clone())).collect(),
            ..Calls::default()
        }
    }

    /// Returns the replies, if every shard gives one.
    async fn complete(&self, mut calls: Calls) -> Result<Vec<Reply>, Refusal> {
        self.settle(&mut calls).await?;
        Ok(calls.replies)
    }

    /// Runs the calls, and fails unless every shard replies.
    async fn settle(&self, calls: &mut Calls) -> Result<(), Refusal> {
        self.check_level()?;
        self.run(calls, LEADER_TIMEOUT).await;
        let timed_out = calls.open.keys().next().map(|shard| {
            let why = format!("shard {shard} has no leader that is ready: try again");
            Refusal::new(Code::NotReady, why).retry_after(1_000)
        });
        calls.refusal.take().or(timed_out).map_or(Ok(()), Err)
    }

    /// Repeats the open calls until none is left, or until the timeout.
    async fn run(&self, calls: &mut Calls, timeout: Duration) {
        let rounds = async {
            loop {
                // A former leader that hangs must leave time to ask the new one.
                within(&*self.clock, timeout / 2, self.round(calls)).await;
                if calls.open.is_empty() {
                    return;
                }
                if let Some(higher) = calls.superseded_by.take() {
                    self.restart_above(calls, higher).await;
                    continue;
                }
                let delay = self.clock.sleep(RETRY_DELAY);
                join_all(calls.open.keys().map(|shard| self.directory.seek(*shard))).await;
                delay.await;
            }
        };
        within(&*self.clock, timeout, Box::pin(rounds)).await;
    }

    /// Reopens all calls with a new stamp, as the other request may have overwritten any of them.
    async fn restart_above(&self, calls: &mut Calls, higher: u64) {
        let delay = Duration::from_millis(self.rng.below(SUPERSEDED_DELAY_MS));
        self.clock.sleep(delay).await;
        calls.open.extend(std::mem::take(&mut calls.closed));
        calls.refusal = None;
        let next = self.stamp_above(higher);
        for call in calls.open.values_mut() {
            if let Call::Register { stamp, .. } | Call::Remove { stamp, .. } = call {
                *stamp = next;
            }
        }
    }

    async fn round(&self, calls: &mut Calls) {
        let mut by_node = BTreeMap::<NodeId, Vec<_>>::new();
        for (shard, call) in &calls.open {
            if let Some(node) = self.directory.leader(*shard) {
                by_node
                    .entry(node)
                    .or_default()
                    .push((*shard, call.clone()));
            }
        }
        let mut responses = FuturesUnordered::new();
        for (node, list) in by_node {
            if let Some(peer) = self.directory.peer(node) {
                let shards: Vec<ShardId> = list.iter().map(|(shard, _)| *shard).collect();
                let results = peer.outbound_calls(list);
                responses.push(async move {
                    let results = self.directory.unless_replaced(node, &shards, results).await;
                    shards.into_iter().zip(results.unwrap_or_default())
                });
            }
        }
        while let Some(results) = responses.next().await {
            for (shard, result) in results {
                match result {
                    Ok(Reply {
                        status: Some(status),
                        ..
                    }) if status.hooks_version < calls.min_hooks_version => continue,
                    Ok(reply) if reply.superseded_by.is_some() && !calls.yields => {
                        calls.superseded_by = calls.superseded_by.max(reply.superseded_by);
                        continue;
                    }
                    Ok(reply) => calls.replies.push(reply),
                    Err(ReadError::Refused(why)) if why.code == Code::NotReady => continue,
                    Err(ReadError::Refused(why)) => {
                        self.directory.on_refusal(shard, &why);
                        calls.refusal = Some(why);
                    }
                    Err(ReadError::Reroute(redirect)) => {
                        self.directory.learn(shard, redirect);
                        continue;
                    }
                }
                calls.closed.extend(calls.open.remove_entry(&shard));
            }
        }
    }
}
