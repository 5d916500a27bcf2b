//! Turns changes of a topic's members into events. Each is encoded once for all connections.

use bytes::Bytes;
use fanfare_core::presence::{Member, MemberId};
use fanfare_edge::session::SessionHandle;

use super::{Link, send};
use crate::cluster::Watch;
use crate::pusher::channel::Channel;
use crate::pusher::encode;
use crate::pusher::user_id::IdFormat;
use crate::pusher::wire::PusherWire;

pub(super) fn report_members(
    watch: &mut Watch,
    link: &Link<'_>,
    channel: Channel,
    serial: u64,
    format: IdFormat,
) {
    let session = link.handle().clone();
    watch.start(move |changes| {
        let encode = || encode::member_changes(&channel, &changes.joined, &changes.left, format);
        offer(
            &session,
            Some(serial),
            &changes.encoded("pusher.members", encode),
        )
    });
}

/// Sends the subscription count, and then its changes.
pub(super) fn report_count(
    watch: &mut Watch,
    link: &Link<'_>,
    channel: Channel,
    serial: u64,
    guests: u64,
) {
    // A count of 0 means that the leader is settling, or has not counted this subscriber yet.
    if guests > 0 {
        send(link, encode::subscription_count(&channel, guests));
    }
    let session = link.handle().clone();
    watch.start(move |changes| {
        let Some(count @ 1..) = changes.guests else {
            return true;
        };
        let encode = || encode::subscription_count(&channel, count);
        let frame = changes.encoded("pusher.count", encode);
        offer(&session, Some(serial), &frame)
    });
}

/// Reports when a user on the watchlist comes online or goes offline.
pub(super) fn report_user(watch: &mut Watch, link: &Link<'_>, user: MemberId) {
    let session = link.handle().clone();
    watch.start(move |changes| {
        let is_online = contains(&changes.joined, &user);
        if !is_online && !contains(&changes.left, &user) {
            return true;
        }
        let encode = || encode::watchlist(&[(&user, is_online)]);
        offer(&session, None, &changes.encoded("pusher.watchlist", encode))
    });
}

pub(super) fn contains(members: &[Member], user: &MemberId) -> bool {
    members.iter().any(|member| member.id == *user)
}

/// Returns false if the client is too slow for the frames now. They are dropped if their
/// subscription has ended, because a listener can run once more after that.
fn offer(session: &SessionHandle<PusherWire>, subscription: Option<u64>, frames: &Bytes) -> bool {
    let mut is_handled = true;
    session.write(|wire| {
        if subscription.is_none_or(|serial| wire.is_active(serial)) {
            is_handled = wire.offer(frames.clone());
        }
    });
    is_handled
}
