//! Sends the webhooks of all apps.
//!
//! Events about occupancy and members are presence events, which shard leaders deliver through one
//! internal hook per app. The other events are not stored, and wait in the app's `webhook_queue`.

mod registration;

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outbound::batch::BatchLimit;
use fanfare_core::outbound::{HookBody, REQUEST_TIMEOUT, SendResult};
use fanfare_core::view::Command;
use fanfare_edge::config::EdgeDeps;
use fanfare_host::{LogThrottle, within};
use fanfare_outbound::hook::HookClient as Client;
use futures_util::future::BoxFuture;

use super::Apps;
use super::app::App;
use super::channel::Channel;
use super::webhook_event::{self, Name, WebhookEvent};
use super::webhook_queue::send_batch;
use crate::Gateway;

const COUNT_INTERVAL: Duration = Duration::from_millis(100);

/// What webhooks need from the rest of their node.
pub trait WebhookNode: Send + Sync + 'static {
    /// Proposes a change to the view. The view shows whether it has succeeded.
    fn propose(&self, command: Command) -> BoxFuture<'_, ()>;

    /// Returns the matching rooms that this node leads whose number of guests has changed.
    fn take_guest_counts(&self, patterns: &[TopicPattern]) -> Vec<(TopicName, u64)>;
}

/// The sender of a node's Pusher webhooks.
#[derive(Clone)]
pub struct Webhooks {
    /// The apps that have a `webhook_url`.
    apps: Apps,
    client: Client,
}

impl Webhooks {
    /// Creates the sender for a gateway that already has its routes.
    pub fn new(gateway: &Gateway, client: Client) -> Self {
        let apps = gateway
            .0
            .pusher_apps
            .0
            .get()
            .into_iter()
            .flat_map(|apps| apps.iter());
        let apps = apps.filter(|app| !app.config.webhook_url.is_empty());
        Self {
            apps: apps.cloned().collect(),
            client,
        }
    }

    /// Starts the background tasks, once the gateway has started.
    pub fn start(&self, gateway: &Gateway, node: &Arc<dyn WebhookNode>) {
        let (cluster, deps) = (gateway.cluster(), gateway.edge().deps());
        for app in self.apps.iter() {
            cluster.spawn(self.clone().send_queued(Arc::clone(app), deps.clone()));
        }
        if self
            .apps
            .iter()
            .any(|app| app.sends(Name::SubscriptionCount))
        {
            cluster.spawn(self.clone().queue_counts(Arc::clone(node), deps.clone()));
        }
        cluster.spawn(registration::run(
            self.apps.clone(),
            gateway.clone(),
            Arc::clone(node),
        ));
    }

    /// Makes one attempt to deliver the presence events that an app's hook has read.
    pub async fn deliver(&self, app_id: &str, body: &HookBody) -> SendResult {
        let Some(app) = self.app(app_id) else {
            // During a rolling change, the events wait until this node has the new settings too.
            return failure(format!(
                "a storage node has no `webhook_url` for the Pusher app `{app_id}`: give all nodes the same settings"
            ));
        };
        // Pusher has no event for a gap. The hook's status counts what was missed, if the number is known.
        if let HookBody::Repaired { shard, .. } = body {
            tracing::warn!(
                app = app_id, %shard,
                "a shard has lost data, so Pusher webhooks may be missing: reload the channels and their users"
            );
        }
        let HookBody::Items {
            topic, messages, ..
        } = body
        else {
            return SendResult::Accepted;
        };
        let (Some(room), Some(first)) = (topic.events_room(), messages.first()) else {
            return SendResult::Accepted;
        };
        let channel = Channel::of_topic(&room);
        let events: Vec<String> = messages
            .iter()
            .filter_map(|message| WebhookEvent::of_presence(&channel, &message.content))
            .filter(|event| app.sends(event.name))
            .map(|event| event.json())
            .collect();
        match events.is_empty() {
            true => SendResult::Accepted,
            false => self.post(app, first.wall_ms, &events).await,
        }
    }

    fn app(&self, id: &str) -> Option<&Arc<App>> {
        self.apps.iter().find(|app| app.id() == id)
    }

    /// Never returns `Gone`, because nobody could resume a hook that a 410 has paused.
    async fn post(&self, app: &App, time_ms: u64, events: &[String]) -> SendResult {
        let body = webhook_event::body(time_ms, events);
        let Some(signature) = app.sign(&body) else {
            return failure("the app's `secret_file` has no secret".to_owned());
        };
        let headers = [
            ("content-type", "application/json"),
            ("x-pusher-key", &app.config.key),
            ("x-pusher-signature", &signature),
        ];
        let url = &app.config.webhook_url;
        match self.client.post(url, &headers, body.into()).await {
            SendResult::Gone(error) | SendResult::Invalid(error) => failure(error),
            result
            @ (SendResult::Accepted | SendResult::Retry { .. } | SendResult::Rejected(_)) => result,
        }
    }

    /// Sends one request at a time, which keeps the order of this node's events. They wait while the
    /// cluster is held.
    async fn send_queued(self, app: Arc<App>, deps: EdgeDeps) {
        let log = LogThrottle::every(Duration::from_secs(60));
        let (this, app, deps, log) = (&self, &*app, &deps, &log);
        let post = move |time_ms, events: Vec<String>| async move {
            let mut views = deps.view.clone();
            drop(views.wait_for(|view| !view.is_held()).await);
            let attempt = this.post(app, time_ms, &events);
            let result = within(&*deps.clock, REQUEST_TIMEOUT, attempt).await;
            let result =
                result.unwrap_or_else(|| SendResult::Rejected("the request timed out".to_owned()));
            if let SendResult::Retry { error, .. } | SendResult::Rejected(error) = &result
                && log.is_due(deps.clock.now())
            {
                tracing::warn!(app = app.id(), error, "a Pusher webhook failed");
            }
            result
        };
        let mut limit = BatchLimit::default();
        loop {
            let batch = app.webhook_queue.next_batch().await;
            let dropped = send_batch(&*deps.clock, &batch, &mut limit, post).await;
            deps.metrics.webhook_events_dropped.add(dropped);
        }
    }

    async fn queue_counts(self, node: Arc<dyn WebhookNode>, deps: EdgeDeps) {
        let apps = self
            .apps
            .iter()
            .filter(|app| app.sends(Name::SubscriptionCount));
        let patterns = Vec::from_iter(apps.flat_map(|app| app.patterns()).cloned());
        loop {
            deps.clock.sleep(COUNT_INTERVAL).await;
            for (room, count) in node.take_guest_counts(&patterns) {
                let channel = Channel::of_topic(&room);
                if let Some(app) = self.app(channel.app_id()).filter(|_| channel.has_guests()) {
                    app.queue_webhook(&deps, &WebhookEvent::subscription_count(&channel, count));
                }
            }
        }
    }
}

fn failure(error: String) -> SendResult {
    SendResult::Retry { error, after: None }
}
