//! The commands that only return something: history, presence and RPC.

use fanfare_core::code::Code;
use fanfare_core::grant::Act;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;

use super::subscribe::Subscription;
use super::{Connection, Link, respond, then};
use crate::centrifugo::codec::MAX_CONTENT;
use crate::centrifugo::command::{History, Rpc};
use crate::centrifugo::errors::{Failure, UNKNOWN_METHOD};
use crate::centrifugo::history;
use crate::centrifugo::presence::Room;
use crate::centrifugo::reply::{Body, RpcResult};

/// Further commands wait at this many reads, because each reply may take a megabyte.
const MAX_READS: u8 = 4;

impl Connection {
    pub(super) fn rpc(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        request: &Rpc,
    ) -> Result<(), Failure> {
        let Some(asking) = self.caller.as_ref().and_then(|caller| caller.rpc(request)) else {
            let why = "method not found: RPC needs `centrifugo.proxy.rpc_url`";
            return Err(Failure::new(UNKNOWN_METHOD, why));
        };
        self.spawn_read(link, id, async move {
            asking.await.map(|data| Body::Rpc(RpcResult { data }))
        });
        Ok(())
    }

    pub(super) fn history(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        topic: TopicName,
        request: History,
    ) -> Result<(), Failure> {
        self.check_channel(&topic)?;
        let principal = link.control().principal().map_err(Failure::recorded)?;
        let reader = history::Reader::new(link.edge(), &self.settings, principal, topic.clone())?;
        if !self
            .settings
            .shows_history(&self.user, &link.handle().grants(), &topic)
        {
            let why = "permission denied: this channel's history needs the grant `history`";
            return Err(Refusal::new(Code::Forbidden, why).topic(topic).into());
        }
        let format = self.format;
        self.spawn_read(link, id, async move {
            reader
                .read(request, format, MAX_CONTENT)
                .await
                .map(Body::History)
        });
        Ok(())
    }

    /// Replies with the members if `as_list` is true, and otherwise with their numbers.
    pub(super) fn presence(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        topic: TopicName,
        as_list: bool,
    ) -> Result<(), Failure> {
        let subscription = self.check_channel(&topic)?;
        let own = subscription.and_then(Subscription::member).cloned();
        let principal = link.control().principal().map_err(Failure::recorded)?;
        if !subscription.is_some_and(|one| one.role.may_list) {
            principal.rights.check(Act::Presence, &topic)?;
        }
        link.control().depend_on_members(link.edge(), &topic);
        let (cluster, format) = (link.gateway().cluster().clone(), self.format);
        self.spawn_read(link, id, async move {
            let room = Room::new(&cluster.members(&topic).await?, own.as_ref());
            Ok(match as_list {
                true => Body::Presence(room.list(format, MAX_CONTENT)?),
                false => Body::PresenceStats(room.stats()),
            })
        });
        Ok(())
    }

    /// Returns the channel's subscription. Without one, the channel's name must not exclude the user.
    pub(super) fn check_channel(
        &self,
        topic: &TopicName,
    ) -> Result<Option<&Subscription>, Refusal> {
        match self.subscription(topic) {
            None => self.access(topic).map(|_| None),
            subscription => Ok(subscription),
        }
    }

    fn spawn_read(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        read: impl Future<Output = Result<Body, Failure>> + Send + 'static,
    ) {
        self.reads += 1;
        let work = then(read, move |this, link, result| {
            this.reads -= 1;
            respond(link, id, result);
        });
        match self.reads < MAX_READS {
            true => link.spawn(work),
            false => link.spawn_exclusive(work),
        }
    }
}
