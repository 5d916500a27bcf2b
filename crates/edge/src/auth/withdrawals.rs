//! Notices the changes that can end rights before they expire.

use std::sync::Arc;

use fanfare_core::credential::Credentials;
use fanfare_core::view::View;
use tokio::sync::watch;

use super::token::Keys;
use super::{Access, TrackedKeys};

pub(crate) struct Withdrawals {
    credentials: Arc<Credentials>,
    held_at: u64,
    views: watch::Receiver<Arc<View>>,
    tracked: watch::Receiver<TrackedKeys>,
    keys: Option<watch::Receiver<Arc<Keys>>>,
    cluster_closed: Option<watch::Receiver<bool>>,
}

impl Access {
    /// Returns a watcher for the changes that can end rights before they expire.
    pub(crate) fn withdrawals(&self) -> Withdrawals {
        let view = Arc::clone(&self.view.borrow());
        Withdrawals {
            credentials: Arc::clone(&view.credentials),
            held_at: view.held_at,
            views: self.view.clone(),
            tracked: self.tracked.subscribe(),
            keys: self.tokens.as_ref().map(|tokens| tokens.keys.clone()),
            cluster_closed: self.cluster_closed.clone(),
        }
    }
}

impl Withdrawals {
    /// Completes once an API key or a subject was revoked, the keys for tokens have changed, or the
    /// cluster was closed or held.
    pub(crate) async fn next(&mut self) {
        loop {
            let (version, held_at) = (self.credentials.version, self.held_at);
            let changed = async {
                let view = (self.views).wait_for(|view| {
                    view.credentials.version != version || view.held_at != held_at
                });
                let view = view.await.ok()?;
                Some((Arc::clone(&view.credentials), view.held_at))
            };
            let keys = async { self.keys.as_mut()?.changed().await.ok() };
            let closed = async { self.cluster_closed.as_mut()?.changed().await.ok() };
            let (now, now_held_at) = tokio::select! { biased;
                Some(()) = keys => return,
                Some(()) = closed => return,
                Ok(()) = self.tracked.changed() => return,
                Some(now) = changed => now,
                else => std::future::pending().await,
            };
            let before = std::mem::replace(&mut self.credentials, now);
            self.held_at = now_held_at;
            if now_held_at != held_at || self.credentials.has_revocations_since(&before) {
                return;
            }
        }
    }
}
