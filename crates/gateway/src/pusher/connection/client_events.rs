//! Checks the events that a client sends to the other subscribers of a channel.

use std::sync::LazyLock;

use fanfare_core::code::Code;
use fanfare_core::grant::Grants;
use fanfare_core::receipt::Refusal;
use fanfare_edge::limits::Rate;

use super::{Connection, Link};
use crate::problem::invalid;
use crate::pusher::channel::{Channel, Kind};
use crate::pusher::decode::ClientFrame;
use crate::pusher::event::CLIENT_PREFIX;
use crate::pusher::services::{ClientEvent, ClientEvents};

/// The topics of all apps. A connection has no grant to publish, because its events are not stored.
static ALL_APPS: LazyLock<Grants> = LazyLock::new(|| Grants {
    publish: Vec::from_iter("pusher.>".parse().ok()),
    ..Grants::default()
});

impl Connection {
    /// Makes room for the events of a channel that the client has subscribed to, in case a rule
    /// raises `max_payload`.
    pub(super) fn expect_client_events(&self, link: &mut Link<'_>, kind: Kind) {
        if self.app.config.client_events && matches!(kind, Kind::Private | Kind::Presence) {
            link.allow_large_messages(|gateway, _| gateway.limits_for(&ALL_APPS).frame);
        }
    }

    pub(super) fn send_client_event(
        &mut self,
        link: &Link<'_>,
        frame: ClientFrame,
    ) -> Result<(), Refusal> {
        if !frame.event.starts_with(CLIENT_PREFIX) {
            return Err(invalid(
                "unknown event: the name of a client event must begin with `client-`",
            ));
        }
        let name = frame
            .channel
            .ok_or_else(|| invalid("a client event needs `channel`"))?;
        let channel = Channel::parse(self.app.id(), &name)?;
        let refuse = |code, why| Err(Refusal::new(code, why).topic(channel.topic().clone()));
        if !self.app.config.client_events {
            return refuse(Code::Forbidden, "this app has `client_events = false`");
        }
        if !matches!(channel.kind(), Kind::Private | Kind::Presence) {
            return refuse(
                Code::Forbidden,
                "client events need a private or presence channel",
            );
        }
        let Some(subscription) = self.subscriptions.iter().find(|one| one.channel == channel)
        else {
            return refuse(
                Code::Forbidden,
                "subscribe to the channel before sending client events",
            );
        };
        let event = ClientEvent {
            topic: channel.topic().to_string(),
            name: frame.event,
            data: frame.data.0,
            sender: self.socket,
            user_id: subscription.member.as_ref().map(ToString::to_string),
        };
        event.event().check()?;
        link.gateway()
            .check_data_size(channel.topic(), event.data.len())?;
        let now = link.edge().deps().clock.now();
        let per_second = self.app.config.client_event_rate;
        let rate = Rate {
            per_second,
            burst: per_second,
        };
        if per_second > 0 && rate.take(&mut self.client_events_spent, now, 1).is_err() {
            let why = format!(
                "a connection can send at most {per_second} client events per second (`client_event_rate`)"
            );
            return Err(Refusal::new(Code::RateLimited, why).topic(channel.topic().clone()));
        }
        let publisher = link.edge().publisher();
        let counted = publisher.admit_event(channel.topic(), event.data.len());
        counted.map_err(|refusal| refusal.topic(channel.topic().clone()))?;
        link.gateway().cluster().broadcast::<ClientEvents>(&event);
        self.app
            .queue_webhook(link.edge().deps(), &event.webhook(&channel));
        Ok(())
    }
}
