//! A node's access to the outbox tables: it connects, claims them as `core::outbox::owner` decides,
//! and tells the operator and the broker if they belong to another cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_core::outbox::owner::{Claimant, Decision, Exclusion, Identity, Occasion, Tables};
use fanfare_core::view::View;
use fanfare_host::{Clock, Connector, Disk, TlsConnector, read_file, run_blocking};
use fanfare_outbound::postgres::{Database, DatabaseUrl};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::Monitor;
use crate::metrics::Metrics;
use crate::text;

const MAX_CA_BYTES: u64 = 4 << 20;
/// A claim takes up to three steps, and one more whenever another node is faster.
const MAX_STEPS: usize = 6;
const REMARK: &str = "outbox owner";
const GUARD_REMARK: &str = "outbox guard";

/// The outbox of a storage node that has `outbox.url`.
pub(crate) struct Access {
    pub(crate) url: DatabaseUrl,
    pub(crate) cluster_name: String,
    pub(crate) is_disposable: bool,
    pub(crate) connector: Arc<dyn Connector>,
    /// Has the authorities that are trusted without `sslrootcert`.
    pub(crate) tls: TlsConnector,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) monitor: Monitor,
    pub(crate) standing: Standing,
}

/// What a node has learned about the owner. It stands while PostgreSQL is unreachable.
#[derive(Default)]
pub(crate) struct Standing {
    pub(crate) owner: Mutex<Option<String>>,
    pub(crate) superseded: watch::Sender<bool>,
    /// Adding the guard locks the queue, so a process tries that only once by itself.
    has_tried_guard: AtomicBool,
    was_asked: AtomicBool,
}

impl Access {
    pub(super) async fn connect(&self) -> Result<Database, String> {
        let tls = match &self.url.ca_file {
            Some(path) => {
                let tls = self.trusting(path.clone()).await;
                tls.map_err(|why| format!("`sslrootcert` {}: {why}", path.display()))?
            }
            None => self.tls.clone(),
        };
        Database::connect(&self.url, &*self.connector, tls, Arc::clone(&self.clock)).await
    }

    async fn trusting(&self, path: PathBuf) -> anyhow::Result<TlsConnector> {
        let disk = Arc::clone(&self.disk);
        let read = move || read_file(&*disk, &path, MAX_CA_BYTES);
        let pem = text::read(&run_blocking(&*self.disk, read).await??)?;
        Ok(TlsConnector::trusting(Arc::clone(&self.connector), &pem)?)
    }

    /// Like [`Self::claim_on`], on a connection of its own.
    pub(crate) async fn claim(&self, view: &View, occasion: Occasion) -> Result<(), String> {
        self.standing
            .was_asked
            .fetch_or(occasion != Occasion::Routine, Ordering::Relaxed);
        let mut database = self.connect().await?;
        let claimed = self.claim_on(&mut database, view, occasion).await;
        database.close().await;
        claimed
    }

    /// Succeeds if this cluster may publish the rows. Unless the occasion is routine, it is then
    /// also their recorded owner.
    pub(super) async fn claim_on(
        &self,
        database: &mut Database,
        view: &View,
        occasion: Occasion,
    ) -> Result<(), String> {
        let claimant = Claimant {
            name: &self.cluster_name,
            view,
            is_disposable: self.is_disposable,
            was_asked: self.standing.was_asked.load(Ordering::Relaxed),
            wall_ms: self.clock.wall_ms(),
        };
        database.identify(Identity::of(view));
        for _ in 0..MAX_STEPS {
            let tables = database.tables().await?;
            match claimant.decide(&tables, occasion) {
                Decision::Record(owner) => database.record(&tables, &owner).await?,
                Decision::Guard if occasion != Occasion::Routine => guard(database).await?,
                Decision::Guard if !self.standing.has_tried_guard.swap(true, Ordering::Relaxed) => {
                    if let Err(why) = guard(database).await {
                        let remark =
                            format!("another cluster could take rows of the outbox: {why}");
                        tracing::warn!("{remark}");
                        self.metrics.remarks.set(GUARD_REMARK, Some(remark));
                    }
                }
                Decision::Guard | Decision::Publish => return self.conclude(tables, None),
                Decision::Stop(exclusion) => return self.conclude(tables, Some(exclusion)),
            }
        }
        Err("the owner of the outbox tables keeps changing: stop the other cluster".to_owned())
    }

    fn conclude(&self, tables: Tables, exclusion: Option<Exclusion>) -> Result<(), String> {
        if tables != Tables::Unguarded {
            self.metrics.remarks.set(GUARD_REMARK, None);
        }
        *self.standing.owner.lock() = match tables {
            Tables::Owned(owner) => Some(owner.name),
            Tables::Unguarded | Tables::Unowned => None,
        };
        let is_superseded = exclusion.as_ref().is_some_and(|found| found.is_superseded);
        self.standing.superseded.send_replace(is_superseded);
        let why = exclusion.map(|found| found.why);
        self.metrics.outbox.refused.set(u64::from(why.is_some()));
        if self.metrics.remarks.set(REMARK, why.clone()) {
            match &why {
                Some(why) => tracing::error!("{why}"),
                None => tracing::info!("the outbox tables no longer belong to another cluster"),
            }
        }
        why.map_or(Ok(()), Err)
    }
}

async fn guard(database: &mut Database) -> Result<(), String> {
    database.guard().await.map_err(|why| {
        format!(
            "the tables are from an older release and record no owner, and adding that has failed \
             ({why}): run `fanfare outbox schema --owner | psql` as the role that created them"
        )
    })
}
