//! Keeps the internal hooks in the view consistent with the nodes' configurations.
//!
//! A hook is created as soon as one node needs it, and deleted only once none does. Nodes whose
//! settings differ during a rolling change therefore never undo each other's work.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::hook::{Hook, HookFormat, HookId};
use fanfare_core::level::OUTBOUND;
use fanfare_core::view::{Command, View};

use super::WebhookNode;
use crate::Gateway;
use crate::pusher::Apps;
use crate::pusher::services::AppsWithHooks;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Runs on every node, even one without apps, because the last app may just have been removed.
pub(super) async fn run(apps: Apps, gateway: Gateway, node: Arc<dyn WebhookNode>) {
    let apps = apps.iter().filter(|app| app.needs_hook());
    let wanted = Vec::from_iter(apps.map(|app| Hook::pusher(app.id(), app.patterns().to_vec())));
    let deps = gateway.edge().deps();
    let mut views = deps.view.clone();
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let is_missing =
            |hook: &&Hook| view.level >= OUTBOUND && view.hooks.named(&hook.name).is_none();
        let missing = Vec::from_iter(wanted.iter().filter(is_missing).cloned().map(Box::new));
        // Edge nodes leave deletions to the storage nodes, because there can be very many of them.
        let is_storage = view.member_nodes().any(|node| node.id == deps.node);
        let unknown = if is_storage {
            unknown_hooks(&view, &wanted)
        } else {
            Vec::new()
        };
        if missing.is_empty() && unknown.is_empty() {
            match views.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        for hook in missing {
            node.propose(Command::CreateHook { hook }).await;
        }
        if !unknown.is_empty()
            && let Some(needed) = gateway.cluster().ask_every::<AppsWithHooks>(()).await
        {
            let needed = needed.concat();
            for (id, app) in unknown {
                if !needed.contains(&app) {
                    tracing::info!(
                        app,
                        "deleting the hook of a Pusher app, because no node is configured for it"
                    );
                    node.propose(Command::DeleteHook { id }).await;
                }
            }
        }
        deps.clock.sleep(RETRY_DELAY).await;
    }
}

/// Returns the hooks that this node does not need, each with the ID of its app.
fn unknown_hooks(view: &View, wanted: &[Hook]) -> Vec<(HookId, String)> {
    let mut unknown = Vec::new();
    for (id, hook) in &view.hooks.rows {
        if let HookFormat::Pusher { app_id } = &hook.format
            && wanted.iter().all(|own| own.name != hook.name)
        {
            unknown.push((*id, app_id.clone()));
        }
    }
    unknown
}
