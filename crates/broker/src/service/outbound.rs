//! Serves the calls about hooks and devices at a shard's leader.

use fanfare_core::code::Code;
use fanfare_core::credential::Revoked;
use fanfare_core::id::ShardId;
use fanfare_core::level::{AUDIT_REPLAY, DEVICE_REMOVAL, OUTBOUND};
use fanfare_core::link::ReadError;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outbound::call::{Call, DeviceStatus, Reply};
use fanfare_core::outbound::stamps::Stamps;
use fanfare_core::position::Position;
use fanfare_core::push::device::{Device, DeviceChange, DeviceId};
use fanfare_core::receipt::Refusal;
use fanfare_host::within;

use super::{CHANGE_TIMEOUT, confirm, local_leader, unreadable};
use crate::leader_handle::LeaderHandle;
use crate::leadership::Leadership;
use crate::shared::Shared;

pub(super) async fn execute(
    shared: &Shared,
    shard: ShardId,
    call: Call,
) -> Result<Reply, ReadError> {
    let leader = local_leader(&shared.directory, shard)?;
    let (lead, mut reply) = (&leader.lead, Reply::default());
    if !lead.serves() || lead.is_handing_over() || !has_caught_up(lead, &call) {
        return Err(ReadError::Reroute(lead.redirect()));
    }
    match call {
        Call::Register {
            device,
            issued_ms,
            granted,
            stamp,
        } => reply = register(shared, &leader, device, issued_ms, &granted, stamp).await?,
        Call::Remove {
            device,
            stamp,
            is_gone: false,
        } => reply = remove(shared, &leader, device, stamp).await?,
        Call::Remove {
            device,
            stamp,
            is_gone: true,
        } => reply = remove_gone(shared, &leader, device, stamp).await?,
        Call::Prune {
            filter,
            after,
            through,
        } => {
            let change = DeviceChange::Prune {
                filter,
                after,
                through,
            };
            write(&leader, change, |_| Ok(())).await?;
        }
        Call::Release => write(&leader, DeviceChange::Release, |_| Ok(())).await?,
        Call::Find { filter, after } => {
            let (found, through) = lead.replica.read().find_devices(&filter, after);
            (reply.devices, reply.through) = (describe(shared, lead, found), through);
        }
        Call::Revoke {
            subject, patterns, ..
        } => {
            write(&leader, DeviceChange::Revoke { subject, patterns }, |_| {
                Ok(())
            })
            .await?;
        }
        Call::Seen {
            subject,
            topic,
            position,
        } => {
            if let Some(through) = seen_through(lead, &topic, position).await? {
                (shared.outbound)
                    .with(|all, cx| all.on_seen(cx, shard, subject, (&topic, through)));
            }
        }
        Call::Devices(subject) => {
            reply.devices = describe(shared, lead, devices_of(lead, &subject))
        }
        Call::Status => {
            let status = shared.outbound.with(|all, cx| all.status(cx, shard));
            reply.status = Some(status.ok_or_else(|| ReadError::Reroute(lead.redirect()))?);
        }
    }
    Ok(reply)
}

/// Returns the position up to which a receipt counts, or `None` if the shard does not store the topic.
async fn seen_through(
    lead: &Leadership,
    topic: &TopicName,
    position: Position,
) -> Result<Option<Position>, ReadError> {
    let shard = lead.replica.read_with(topic).await;
    let shard = shard.map_err(|fault| unreadable(lead, &fault))?;
    let Ok(head) = shard.head(topic) else {
        return Ok(None);
    };
    match shard.across_seam(topic, position) {
        Ok(position) => Ok(Some(position.min(head))),
        Err(_) => Err(ReadError::Refused(
            Refusal::lost_position(head).topic(topic.clone()),
        )),
    }
}

/// Returns false if the leader lacks a change of the view that the call relies on. The caller then
/// repeats the call.
fn has_caught_up(lead: &Leadership, call: &Call) -> bool {
    match call {
        Call::Register { device, .. } => {
            let shard = lead.replica.read();
            shard.level() >= OUTBOUND
                && device
                    .topics
                    .iter()
                    .all(|topic| shard.push_after(topic).is_some())
        }
        Call::Revoke {
            subject,
            revoked_ms,
            ..
        } => {
            let revoked = lead.deps.view().credentials.revoked.get(subject);
            revoked.is_some_and(|row| row.at_ms >= *revoked_ms)
        }
        Call::Find { .. } | Call::Prune { .. } => lead.replica.read().level() >= DEVICE_REMOVAL,
        Call::Release => lead.replica.read().level() >= AUDIT_REPLAY,
        Call::Remove { .. } | Call::Seen { .. } | Call::Devices(_) | Call::Status => true,
    }
}

async fn register(
    shared: &Shared,
    leader: &LeaderHandle,
    mut device: Device,
    issued_ms: Option<u64>,
    granted: &[TopicPattern],
    stamp: u64,
) -> Result<Reply, ReadError> {
    let (lead, id, subject) = (&leader.lead, device.address.id(), device.subject.clone());
    let old = lead.replica.read().device(id);
    if lead.replica.read().is_gone(id) {
        return remove(shared, leader, id, stamp).await;
    }
    if lead.replica.read().level() >= DEVICE_REMOVAL {
        device.registered_ms = lead.clock.wall_ms();
    }
    let is_narrowed = old.as_ref().is_some_and(|old| {
        old.subject != subject
            || old
                .topics
                .iter()
                .any(|topic| !device.topics.contains(topic))
    });
    let shrinks = device.cost() < old.as_ref().map_or(0, Device::cost);
    let (limits, options) = (&shared.push_limits, &lead.deps.options);
    let now = lead.clock.now();
    let fits = limits.check(&shared.directory, options, old.as_ref(), &device, now);
    if fits.is_ok() && old.is_none() && lead.replica.read().has_max_devices(&subject) {
        limits.note_overuse(&device, now);
    }
    let admit = |needs_entry: bool| {
        check_token(lead, &subject, issued_ms, granted)?;
        fits?;
        if needs_entry && !shrinks && !lead.has_room() {
            let why = "the shard's leader or most of its replicas have too little free disk space";
            return Err(Refusal::new(Code::StorageFull, why));
        }
        Ok(())
    };
    let written = write_stamped(shared, leader, id, stamp, DeviceChange::Set(device), admit).await;
    // Even without room for the new owner, the device must stop showing the old one's notifications.
    if let Err(ReadError::Refused(why)) = &written
        && why.code != Code::Unauthenticated
        && old.is_some_and(|old| old.subject != subject)
    {
        let removed = remove(shared, leader, id, stamp).await?;
        if removed.superseded_by.is_some() {
            return Ok(removed);
        }
    }
    let reply = Reply {
        is_narrowed,
        ..written?
    };
    if reply.superseded_by.is_none() {
        shared.outbound.with(|all, _| all.on_registered(id));
    }
    Ok(reply)
}

/// Refuses a token that is revoked in the leader's view. That of the edge may be behind.
fn check_token(
    lead: &Leadership,
    subject: &str,
    issued_ms: Option<u64>,
    granted: &[TopicPattern],
) -> Result<(), Refusal> {
    let view = lead.deps.view();
    let revoked = &view.credentials.revoked;
    let applies = |row: Revoked| row.covers(issued_ms, lead.clock.wall_ms());
    let why = if revoked.get(subject).is_some_and(applies) {
        "the tokens of this `sub` were revoked: get a new one"
    } else if revoked.find_tenant(granted, applies).is_some() {
        "the tokens of this tenant were revoked: get a new one"
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Unauthenticated, why))
}

async fn remove(
    shared: &Shared,
    leader: &LeaderHandle,
    id: DeviceId,
    stamp: u64,
) -> Result<Reply, ReadError> {
    let change = DeviceChange::Remove(id);
    let mut reply = write_stamped(shared, leader, id, stamp, change, |_| Ok(())).await?;
    reply.is_narrowed = reply.previous_owner.is_some();
    Ok(reply)
}

/// Removes a device that its provider no longer knows, unless it has changed since that request.
async fn remove_gone(
    shared: &Shared,
    leader: &LeaderHandle,
    id: DeviceId,
    stamp: u64,
) -> Result<Reply, ReadError> {
    let change = if leader.lead.replica.read().level() >= DEVICE_REMOVAL {
        DeviceChange::Gone(id)
    } else {
        DeviceChange::Remove(id)
    };
    // The stamp is not recorded, because other requests in flight would take it for a registration.
    let check = |stamps: &mut Stamps| {
        let highest = stamps.highest(id);
        (highest > stamp).then_some(highest)
    };
    write_in_order(shared, leader, id, change, check, |_| Ok(())).await
}

/// Writes a change to one device, unless this node has seen a higher stamp for it.
async fn write_stamped(
    shared: &Shared,
    leader: &LeaderHandle,
    id: DeviceId,
    stamp: u64,
    change: DeviceChange,
    admit: impl FnOnce(bool) -> Result<(), Refusal>,
) -> Result<Reply, ReadError> {
    let record = |stamps: &mut Stamps| stamps.admit(id, stamp).err();
    write_in_order(shared, leader, id, change, record, admit).await
}

/// Writes a change to one device, unless `superseded_by` returns a stamp.
async fn write_in_order(
    shared: &Shared,
    leader: &LeaderHandle,
    id: DeviceId,
    change: DeviceChange,
    superseded_by: impl FnOnce(&mut Stamps) -> Option<u64>,
    admit: impl FnOnce(bool) -> Result<(), Refusal>,
) -> Result<Reply, ReadError> {
    let mut reply = Reply::default();
    // This runs under the lock of the shard's queue, so changes are queued in the order of stamps.
    let admit_in_order = |needs_entry: bool| {
        reply.superseded_by = (shared.outbound).with(|all, _| superseded_by(all.stamps()));
        if reply.superseded_by.is_some() {
            return Err(Refusal::new(Code::NotReady, "the change is superseded"));
        }
        if needs_entry {
            let shard = leader.lead.replica.read();
            reply.previous_owner = shard.device_subject(id).map(Into::into);
        }
        admit(needs_entry)
    };
    let written = write(leader, change, admit_in_order).await;
    if reply.superseded_by.is_none() {
        written?;
    }
    // This includes the changes that were queued before this one.
    reply.is_gone = leader.lead.replica.read().is_gone(id);
    Ok(reply)
}

async fn write(
    leader: &LeaderHandle,
    change: DeviceChange,
    admit: impl FnOnce(bool) -> Result<(), Refusal>,
) -> Result<(), ReadError> {
    let lead = &leader.lead;
    let is_removal = matches!(change, DeviceChange::Remove(_) | DeviceChange::Gone(_));
    match lead
        .write_devices(change, admit)
        .map_err(ReadError::Refused)?
    {
        Some(committed) => {
            let committed = within(&*lead.clock, CHANGE_TIMEOUT, committed).await;
            committed
                .and_then(Result::ok)
                .ok_or_else(|| ReadError::Reroute(lead.redirect()))
        }
        // Each registration sends a removal to most shards, so these rely on the leader's lease.
        None if is_removal => Ok(()),
        None => confirm(leader).await,
    }
}

fn devices_of(lead: &Leadership, subject: &str) -> Vec<Device> {
    let shard = lead.replica.read();
    let ids = shard.devices_of(subject).into_iter();
    ids.filter_map(|id| shard.device(id)).collect()
}

fn describe(shared: &Shared, lead: &Leadership, devices: Vec<Device>) -> Vec<DeviceStatus> {
    let devices = devices.into_iter();
    let mut rows: Vec<DeviceStatus> =
        (shared.outbound).with(|all, _| devices.map(|device| all.describe(device)).collect());
    let shard = lead.replica.read();
    for row in &mut rows {
        if let Some(why) = shard.silence_of(row.id) {
            row.last_error = Some(why.to_owned());
        }
    }
    rows
}
