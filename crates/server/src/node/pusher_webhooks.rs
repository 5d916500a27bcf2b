//! Connects the gateway's Pusher webhooks to the broker and the metadata.

use fanfare_broker::Sender;
use fanfare_core::hook::HookFormat;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outbound::{GoneDevice, HookRequest, PushEvent, PushRequest, SendResult};
use fanfare_core::view::{Command, Outcome};
use fanfare_gateway::pusher::{WebhookNode, Webhooks};
use futures_util::future::BoxFuture;

use crate::admin::RoleAdmin;
use crate::outbound::Outbound;

/// Passes the requests of Pusher hooks to the gateway, which has the apps and their secrets.
pub(super) struct PusherRouter {
    pub(super) pusher: Webhooks,
    pub(super) others: Outbound,
}

impl Sender for PusherRouter {
    fn post(&self, request: HookRequest) -> BoxFuture<'static, SendResult> {
        match request.hook.format.clone() {
            HookFormat::Standard => self.others.post(request),
            HookFormat::Pusher { app_id } => {
                let pusher = self.pusher.clone();
                Box::pin(async move { pusher.deliver(&app_id, &request.body).await })
            }
        }
    }

    fn max_posts(&self) -> Option<u32> {
        self.others.max_posts()
    }

    fn push(&self, request: PushRequest) -> BoxFuture<'static, SendResult> {
        self.others.push(request)
    }

    fn remove(&self, device: GoneDevice) -> BoxFuture<'static, ()> {
        self.others.remove(device)
    }

    fn trace(&self, event: &PushEvent) {
        self.others.trace(event);
    }
}

impl WebhookNode for RoleAdmin {
    fn propose(&self, command: Command) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match self.metadata().propose(&command).await {
                // A deletion is refused only if another node was first.
                Ok(Outcome::Refused(why)) if matches!(command, Command::CreateHook { .. }) => {
                    tracing::warn!(?command, %why, "the hook of a Pusher app was refused");
                }
                Ok(_) => {}
                Err(why) => tracing::debug!(?command, %why, "a change to a Pusher hook failed"),
            }
        })
    }

    fn take_guest_counts(&self, patterns: &[TopicPattern]) -> Vec<(TopicName, u64)> {
        match self {
            Self::Storage(storage) => storage.broker.take_guest_counts(patterns),
            Self::Edge(_) => Vec::new(),
        }
    }
}
