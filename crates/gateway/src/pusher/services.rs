//! The calls that run on every node, because they concern its connections or its settings.

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use serde::{Deserialize, Serialize};

use super::Apps;
use super::channel::Channel;
use super::encode;
use super::event::Event;
use super::socket_id::SocketId;
use super::user_id::IdFormat;
use super::webhook_event::{Name, WebhookEvent};
use super::wire::PusherWire;
use crate::cluster::Service;

/// Delivers client events, which bypass the topic because they must not be stored.
pub(super) struct ClientEvents;

#[derive(Serialize, Deserialize)]
pub(super) struct ClientEvent {
    pub(super) topic: String,
    pub(super) name: String,
    pub(super) data: String,
    pub(super) sender: SocketId,
    pub(super) user_id: Option<String>,
}

impl ClientEvent {
    pub(super) fn event(&self) -> Event<'_> {
        Event {
            name: self.name.as_str().into(),
            data: self.data.as_str().into(),
            excluded: Some(self.sender),
        }
    }

    pub(super) fn webhook<'a>(&'a self, channel: &'a Channel) -> WebhookEvent<'a> {
        WebhookEvent {
            event: Some(&self.name),
            data: Some(&self.data),
            socket_id: Some(self.sender.to_string()),
            user_id: self.user_id.clone(),
            ..WebhookEvent::new(Name::ClientEvent, channel)
        }
    }

    fn frame(&self, channel: &Channel, format: IdFormat) -> Bytes {
        let mut out = Vec::new();
        encode::put_event(
            &mut out,
            &channel.name(),
            &self.event(),
            self.user_id.as_deref().map(|id| format.apply(id)),
        );
        out.into()
    }
}

impl Service for ClientEvents {
    const NAME: &'static str = "pusher.client_event";
    type Request = ClientEvent;
    type Response = ();

    async fn respond(&self, edge: &Edge, event: ClientEvent) {
        let Ok(topic) = event.topic.parse() else {
            return;
        };
        let (channel, mut frame) = (Channel::of_topic(&topic), None);
        edge.roster()
            .write_to_subscribers(&topic, |wire: &mut PusherWire| {
                if wire.socket != event.sender {
                    let format = wire.app.id_format();
                    wire.push(
                        frame
                            .get_or_insert_with(|| event.frame(&channel, format))
                            .clone(),
                    );
                }
            });
    }
}

/// Counts the connections of the app with the given id.
pub(super) struct CountConnections;

impl Service for CountConnections {
    const NAME: &'static str = "pusher.connections";
    type Request = String;
    type Response = usize;

    async fn respond(&self, edge: &Edge, app_id: String) -> usize {
        let sessions = edge.roster().sessions_of::<PusherWire>(None).await;
        let is_of_app = |wire: &mut PusherWire| wire.app.id() == app_id;
        sessions
            .iter()
            .filter(|session| session.handle().with_wire(is_of_app))
            .count()
    }
}

/// Lists the IDs of the apps that need a hook, according to a node's configuration.
pub(super) struct AppsWithHooks(pub(super) Apps);

impl Service for AppsWithHooks {
    const NAME: &'static str = "pusher.apps_with_hooks";
    type Request = ();
    type Response = Vec<String>;

    async fn respond(&self, _: &Edge, (): ()) -> Vec<String> {
        let apps = self.0.iter().filter(|app| app.needs_hook());
        apps.map(|app| app.id().to_owned()).collect()
    }
}

/// Closes the connections of a user.
pub(super) struct Terminate;

#[derive(Serialize, Deserialize)]
pub(super) struct AppUser {
    pub(super) app_id: String,
    pub(super) user_id: String,
}

impl Service for Terminate {
    const NAME: &'static str = "pusher.terminate";
    type Request = AppUser;
    type Response = ();

    async fn respond(&self, edge: &Edge, AppUser { app_id, user_id }: AppUser) {
        let is_of_user =
            |wire: &mut PusherWire| wire.app.id() == app_id && wire.belongs_to(&user_id);
        // A presence member that has not signed in has no subject to search by.
        for session in edge.roster().sessions_of::<PusherWire>(None).await {
            if session.handle().with_wire(is_of_user) {
                let why = "the application has terminated this user's connections";
                session.disconnect(Refusal::new(Code::Disconnected, why));
            }
        }
    }
}
