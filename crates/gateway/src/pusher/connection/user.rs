//! Sign-in and watchlists. A user is online while it is a member of its own channel's topic.

use std::collections::BTreeSet;
use std::future::ready;

use fanfare_core::code::Code;
use fanfare_core::presence::{Member, MemberId, Who};
use fanfare_core::receipt::Refusal;
use fanfare_edge::Membership;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;

use super::retry::Retry;
use super::{Connection, Done, Link, Work, fail, refuse, send, watchers};
use crate::Gateway;
use crate::cluster::Watch;
use crate::problem::unauthenticated;
use crate::pusher::channel::Channel;
use crate::pusher::decode::{self, SignIn, UserData};
use crate::pusher::encode;
use crate::pusher::errors::WATCHLIST_TOO_LONG;
use crate::socket::pace::{PaceVerdict, too_many};

const MAX_WATCHLIST: usize = 100;

pub(super) struct User {
    pub(super) channel: Channel,
    /// The member for presence channels without `channel_data`, or why there can be none.
    pub(super) member: Result<Member, Refusal>,
    pub(super) membership: Option<Membership>,
    serial: u64,
    watches: Vec<Watch>,
}

/// A user that others see as online, and its watchlist.
pub(super) struct Online {
    membership: Membership,
    watched: Vec<Watched>,
}

struct Watched {
    id: MemberId,
    is_online: bool,
    watch: Watch,
}

impl Connection {
    pub(super) fn sign_in(&mut self, link: &mut Link<'_>, request: &SignIn) -> Result<(), Refusal> {
        let json = &request.user_data.0;
        let signed = format!("{}::user::{json}", self.socket);
        self.app.verify(request.auth.as_deref(), &signed)?;
        let UserData {
            id,
            info,
            watchlist,
        } = decode::user_data(json)?;
        let channel = Channel::of_user(self.app.id(), &id)?;
        if self
            .user
            .as_ref()
            .is_some_and(|user| user.channel != channel)
        {
            return Err(unauthenticated(
                "this connection has signed in as another user",
            ));
        }
        self.check_revocations(link, Some(id.as_str()), &channel)?;
        link.control()
            .refresh(&self.principal(link, Some(id.as_str()))?)?;
        link.handle().write(|wire| {
            wire.user = Some(id.clone());
            wire.push(encode::signed_in(json));
        });
        let serial = self.next_serial();
        if self.app.config.watchlists {
            let watched = self.watched_channels(link, watchlist);
            // Each watched user costs a request to a leader, and a sign-in can be repeated.
            if link.count(watched.len() as u32) != PaceVerdict::Fine {
                return Err(too_many());
            }
            let control = link.control();
            for (channel, _) in &watched {
                control.depend_on_members(link.edge(), channel.topic());
            }
            let online = go_online(link.gateway().clone(), id.clone(), channel.clone(), watched);
            link.spawn(online.map(move |online| Done(serial, Work::Watchlist(Box::new(online)))));
        }
        self.user = Some(Box::new(User {
            channel,
            member: info.map(|data| Member { id, data }),
            membership: self.user.take().and_then(|user| user.membership),
            serial,
            watches: Vec::new(),
        }));
        Ok(())
    }

    fn watched_channels(
        &self,
        link: &Link<'_>,
        mut ids: Vec<MemberId>,
    ) -> Vec<(Channel, MemberId)> {
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(id.clone()));
        if ids.len() > MAX_WATCHLIST {
            ids.truncate(MAX_WATCHLIST);
            let why = format!("only the first {MAX_WATCHLIST} users of the watchlist are watched");
            refuse(
                link,
                Some(WATCHLIST_TOO_LONG),
                &Refusal::new(Code::LimitExceeded, why),
            );
        }
        let with_channel = |id| Some((Channel::of_user(self.app.id(), &id).ok()?, id));
        ids.into_iter().filter_map(with_channel).collect()
    }

    pub(super) fn on_online(
        &mut self,
        link: &Link<'_>,
        serial: u64,
        result: Result<Online, Refusal>,
    ) {
        let Online {
            membership,
            watched,
        } = match result {
            Ok(online) => online,
            Err(why) => return fail(link, None, why),
        };
        let Some(user) = &mut self.user else {
            return;
        };
        if let Some(previous) = user.membership.replace(membership) {
            previous.leave();
        }
        if user.serial != serial || watched.is_empty() {
            return;
        }
        let states = Vec::from_iter(watched.iter().map(|one| (&one.id, one.is_online)));
        send(link, encode::watchlist(&states));
        for Watched { id, mut watch, .. } in watched {
            watchers::report_user(&mut watch, link, id);
            user.watches.push(watch);
        }
    }
}

async fn go_online(
    gateway: Gateway,
    id: MemberId,
    channel: Channel,
    watched: Vec<(Channel, MemberId)>,
) -> Result<Online, Refusal> {
    let (edge, cluster) = (gateway.edge(), gateway.cluster());
    let retry = &Retry::new(edge);
    let join = || ready(edge.join(channel.topic(), Who::Member(id.clone()), None));
    let membership = retry.run(join).await?;
    let watching = watched.into_iter().map(|(channel, id)| async move {
        let (list, watch) = retry.run(|| cluster.watch(channel.topic(), None)).await?;
        let is_online = watchers::contains(&list.members, &id);
        Ok::<_, Refusal>(Watched {
            id,
            is_online,
            watch,
        })
    });
    let watched = try_join_all(watching).await?;
    Ok(Online {
        membership,
        watched,
    })
}
