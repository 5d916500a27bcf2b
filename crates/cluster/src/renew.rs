//! Renews the data directory while the node runs, by durably incrementing a counter and then
//! reporting it to the other nodes.
//!
//! An earlier copy has a lower count, so the others can detect it whenever it starts, even at the
//! original's address while that is down. The count is synced before it is reported, so a node that
//! crashed is never mistaken for a copy.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Release;

use fanfare_consensus::Identity;
use fanfare_core::readiness::Store;
use fanfare_host::Disk;
use futures_util::future::join_all;

use crate::registration::Registration;
use crate::renewals::Renewed;
use crate::shared::Shared;

/// Once the node is registered, renews its directory immediately, then periodically and on request.
pub(crate) async fn renew(shared: Arc<Shared>, me: Identity) {
    let mut registration = shared.registration.subscribe();
    let let_in = registration.wait_for(|run| *run == Registration::Done);
    if let_in.await.is_err() {
        return;
    }
    let renewals = &shared.renewals;
    loop {
        // If the directory is gone, its path may now hold another node's data.
        if shared.deps.groups.store.log().store() != Store::Gone {
            let next = Renewed {
                generation: me.generation,
                count: renewals.count() + 1,
            };
            match shared.write_renewed(next).await {
                Ok(()) => {
                    renewals.count.store(next.count, Release);
                    renewals.news.notify_one();
                }
                Err(error) => tracing::debug!(%error, "failed to renew the data directory"),
            }
        }
        tokio::select! {
            biased;
            () = renewals.wanted.notified() => {}
            () = shared.deps.clock().tick(shared.config.times.renew) => {}
        }
    }
}

/// Fetches the renewal counts of silent nodes from live ones. A node that starts while another is
/// down has missed that node's heartbeats.
pub(crate) async fn learn(shared: Arc<Shared>) {
    for round in 0..=usize::MAX {
        shared.deps.clock().tick(shared.config.times.round).await;
        shared.fetch_renewal_counts(round).await;
    }
}

impl Shared {
    /// Asks one live node, a different one in each round, for the renewal counts of the silent
    /// nodes.
    async fn fetch_renewal_counts(&self, round: usize) {
        let (Some(me), now) = (self.member(), self.deps.clock().now()) else {
            return;
        };
        let detector = self.detector.lock().clone();
        let nodes = self.deps.routes.nodes().into_iter();
        let others = nodes.filter(|target| target.node != me.node);
        let (responded, silent): (Vec<_>, Vec<_>) =
            others.partition(|target| detector.is_alive(target.node, now));
        let Some(target) = responded.get(round % responded.len().max(1)) else {
            return;
        };
        let view = self.newest_view();
        let silent = silent.iter();
        let unknown = silent.filter_map(|target| view.nodes.get(&target.node));
        let unknown = unknown.filter(|node| self.renewals.of(node.id, node.generation) == 0);
        let calls = unknown.map(async |node| {
            let request = self.dial(&target.address).identify(node.name.clone());
            let known = self
                .await_response(request)
                .await
                .ok()
                .and_then(|info| info.you);
            if let Some(you) = known.filter(|known| known.node == node.id) {
                self.renewals.note(node.id, you.generation, you.renewals);
            }
        });
        join_all(calls).await;
    }

    /// Reads the renewal count from the directory, before this start changes it.
    pub(crate) async fn renewed(&self) -> Option<Renewed> {
        let read = |disk: &dyn Disk, dir: &Path| Ok::<_, io::Error>(Renewed::read(disk, dir));
        self.disk(read).await.ok().flatten()
    }

    async fn write_renewed(&self, next: Renewed) -> io::Result<()> {
        let write = move |disk: &dyn Disk, dir: &Path| next.write(disk, dir);
        self.disk(self.renewals.file.take(write).await).await
    }
}
