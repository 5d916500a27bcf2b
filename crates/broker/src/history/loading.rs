//! Serves a restore: writes a shard's files into the directory of its first replica, verifies them,
//! and creates a group from them. The group of a lost shard can also be created without files.
//!
//! The replica exists once its own snapshot does, which is written last. Whatever else the directory
//! has after a crash is deleted. The replica starts when the view has recorded that it is loaded.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_consensus::{Checkpoint, GroupId, Origin, Store, bootstrap_from};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::level::AUDIT_REPLAY;
use fanfare_core::load::{Load, Placed};
use fanfare_core::shard::{Entry, Recreation};
use fanfare_core::view::{Command, Recreated, View};
use fanfare_host::{File, Open, within};
use fanfare_rpc::snapshots::{LoadRequest, LoadStatus, LoadStep};
use fanfare_store::Kind;
use tokio::sync::oneshot;

use crate::archive::{adopt_tables, upload_path};
use crate::loads::{Receiving, Slot};
use crate::machine::ShardMachine;
use crate::replica::Replica;
use crate::secret::secret;
use crate::shared::Shared;

/// How long a request waits for its step before the caller has to ask again.
const RESPONSE_WAIT: Duration = Duration::from_secs(2);
/// The time between checks of the shards that are not loaded.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes between syncs. One large sync would delay the log.
const SYNC_EVERY: u64 = 16 << 20;

/// The first replica of a shard that is not loaded.
struct Target {
    shared: Arc<Shared>,
    shard: ShardId,
    replica: ReplicaId,
    /// Set if the shard was lost. Otherwise the whole cluster is being restored.
    recreated: Option<Recreated>,
}

/// Takes one step of a load, and waits briefly for it.
pub(crate) async fn step(shared: &Arc<Shared>, request: LoadRequest) -> LoadStatus {
    let view = shared.deps.view();
    if !view.is_unloaded(request.shard) {
        return LoadStatus::Loaded;
    }
    let Some(target) = Target::find(shared, &view, request.shard) else {
        return LoadStatus::Failed("the shard does not belong on this node".to_owned());
    };
    let taken = async {
        let mut slot = shared.loads.slot(target.replica).lock_owned().await;
        let (done, status) = oneshot::channel();
        shared.spawn(async move {
            let status = Box::pin(target.take(&mut slot, request)).await;
            // A caller that has stopped waiting repeats its request.
            done.send(status).ok();
        });
        status.await.unwrap_or(LoadStatus::Unknown)
    };
    let status = within(&*shared.storage.clock, RESPONSE_WAIT, taken).await;
    status.unwrap_or(LoadStatus::Working)
}

/// Deletes the files of abandoned loads, and reports finished ones until the view has them. It has no
/// timer unless a restore is under way.
pub(crate) async fn follow(shared: Arc<Shared>) {
    let mut views = shared.deps.view.clone();
    let is_restoring = |view: &Arc<View>| view.unloaded_shards().next().is_some();
    while views.wait_for(is_restoring).await.is_ok() {
        let view = shared.deps.view();
        let unloaded: Vec<ShardId> = view.unloaded_shards().collect();
        for shard in unloaded {
            let Some(target) = Target::find(&shared, &view, shard) else {
                continue;
            };
            let Ok(mut slot) = shared.loads.slot(target.replica).try_lock_owned() else {
                continue;
            };
            if let Err(error) = target.check(&mut slot).await {
                tracing::debug!(%shard, %error, "an unfinished load was not deleted yet");
            }
        }
        shared.storage.clock.sleep(CHECK_INTERVAL).await;
    }
}

impl Target {
    fn find(shared: &Arc<Shared>, view: &View, shard: ShardId) -> Option<Self> {
        Some(Self {
            replica: view.shard(shard)?.replica_on(shared.deps.node)?,
            recreated: view.shard(shard)?.recreated(),
            shared: Arc::clone(shared),
            shard,
        })
    }

    fn store(&self) -> &Store {
        &self.shared.deps.groups.store
    }

    fn dir(&self) -> PathBuf {
        (self.store()).replica_dir(GroupId::Shard(self.shard), self.replica)
    }

    fn report(&self) {
        let Self { shard, replica, .. } = *self;
        (self.shared.deps.propose)(match self.recreated {
            Some(_) => Command::ReplicaLoaded { shard, replica },
            None => Command::ShardLoaded { shard },
        });
    }

    async fn check(&self, slot: &mut Slot) -> io::Result<()> {
        let now = self.shared.deps.now();
        if matches!(&*slot, Slot::Receiving(open) if open.load.is_abandoned(now)) {
            tracing::warn!(shard = %self.shard, "the files of an abandoned restore are deleted");
            *slot = Slot::Unknown;
        }
        self.settle(slot).await?;
        if matches!(slot, Slot::Loaded) {
            self.report();
        }
        Ok(())
    }

    /// If the directory is unknown, finds the replica in it, or else empties it.
    async fn settle(&self, slot: &mut Slot) -> io::Result<()> {
        if !matches!(slot, Slot::Unknown) {
            return Ok(());
        }
        let (group, replica, dir) = (GroupId::Shard(self.shard), self.replica, self.dir());
        let settled = self.store().run_blocking(move |store| {
            if store.holds(group, replica)? {
                return Ok(true);
            }
            if store.replicas()?.contains(&(group, replica)) {
                let disk = store.volume().disk;
                for path in disk.list(&dir)? {
                    disk.remove(&path)?;
                }
                disk.sync_dir(&dir)?;
            }
            Ok(false)
        });
        *slot = if settled.await? {
            Slot::Loaded
        } else {
            Slot::Empty
        };
        Ok(())
    }

    /// Carries out a request. Any error ends the load.
    async fn take(&self, slot: &mut Slot, request: LoadRequest) -> LoadStatus {
        let LoadRequest { number, step, .. } = request;
        let why = match self.perform(slot, number, step).await {
            Ok(status) => return status,
            Err(error) => error.to_string(),
        };
        tracing::warn!(shard = %self.shard, why, "a shard was not loaded");
        *slot = Slot::Unknown;
        if self.settle(slot).await.is_ok() && matches!(slot, Slot::Empty) {
            let why = why.clone();
            *slot = Slot::Failed { number, why };
        }
        LoadStatus::Failed(why)
    }

    async fn perform(
        &self,
        slot: &mut Slot,
        number: u64,
        step: LoadStep,
    ) -> io::Result<LoadStatus> {
        self.settle(slot).await?;
        let now = self.shared.deps.now();
        let (open, yields) = match &mut *slot {
            Slot::Loaded => return Ok(LoadStatus::Loaded),
            Slot::Failed { number: own, why } if *own == number => {
                return Ok(LoadStatus::Failed(why.clone()));
            }
            Slot::Receiving(open) => {
                let yields = open.load.yields(now);
                (open.load.touch(number, now).then_some(open), yields)
            }
            Slot::Unknown | Slot::Empty | Slot::Failed { .. } => (None, true),
        };
        let Some(open) = open else {
            if step == LoadStep::Empty {
                if !yields {
                    return Ok(LoadStatus::Occupied);
                }
                return self.start_empty(slot).await;
            }
            let LoadStep::Begin {
                total_bytes,
                accepts_damage,
                snapshot_ms,
            } = step
            else {
                return Ok(LoadStatus::Unknown);
            };
            if !yields {
                return Ok(LoadStatus::Occupied);
            }
            *slot = Slot::Unknown;
            self.settle(slot).await?;
            self.create_dir(total_bytes).await?;
            *slot = Slot::Receiving(Receiving {
                load: Load::new(number, total_bytes, now),
                accepts_damage,
                snapshot_ms,
                file: None,
            });
            return Ok(LoadStatus::Accepted);
        };
        match step {
            LoadStep::Begin { .. } => {}
            LoadStep::Empty => return Ok(LoadStatus::Occupied),
            LoadStep::Write {
                table,
                position,
                data,
            } => self.write(open, table, position, data).await?,
            LoadStep::Finish => {
                self.install(open).await?;
                *slot = Slot::Loaded;
                self.report();
                return Ok(LoadStatus::Loaded);
            }
            LoadStep::Cancel => {
                *slot = Slot::Unknown;
                self.settle(slot).await?;
            }
        }
        Ok(LoadStatus::Accepted)
    }

    async fn start_empty(&self, slot: &mut Slot) -> io::Result<LoadStatus> {
        if self.recreated.is_none() {
            return Err(io::Error::other("only a lost shard can start empty"));
        }
        *slot = Slot::Unknown;
        self.settle(slot).await?;
        self.create_dir(0).await?;
        self.create_group(None, None).await?;
        tracing::warn!(shard = %self.shard, replica = %self.replica, "a lost shard starts empty");
        *slot = Slot::Loaded;
        self.report();
        Ok(LoadStatus::Loaded)
    }

    /// Creates the directory, if the disk has room for `bytes`.
    async fn create_dir(&self, bytes: u64) -> io::Result<()> {
        let dir = self.dir();
        let created = self.store().run_blocking(move |store| {
            let volume = store.volume();
            if !volume.has_room(bytes, false) {
                let mib = bytes.div_ceil(1 << 20);
                let why = format!("its disk has no room for {mib} MiB more: free some space");
                return Err(io::Error::new(io::ErrorKind::StorageFull, why));
            }
            volume.disk.create_dir_all(&dir)?;
            volume.disk.sync_dir(&volume.dir)
        });
        created.await
    }

    async fn write(
        &self,
        open: &mut Receiving,
        table: Option<u64>,
        position: u64,
        data: Bytes,
    ) -> io::Result<()> {
        let length = data.len() as u64;
        let placed = open.load.place(table, position, length);
        let Placed::At(offset) = placed.map_err(io::Error::other)? else {
            return Ok(());
        };
        let (last, path) = (open.file.take(), upload_path(&self.dir(), table));
        let written = self.store().run_blocking(move |store| {
            let file: Arc<dyn File> = match last {
                Some(file) if offset > 0 => file,
                last => {
                    last.map_or(Ok(()), |last| last.sync())?;
                    Arc::from(store.volume().disk.open(&path, Open::Create)?)
                }
            };
            file.write_all_at(&data, offset)?;
            if (offset + length) / SYNC_EVERY > offset / SYNC_EVERY {
                file.sync()?;
            }
            Ok(file)
        });
        open.file = Some(written.await?);
        Ok(())
    }

    /// Verifies the files, and makes them the only replica of a new group.
    async fn install(&self, open: &mut Receiving) -> io::Result<()> {
        let (last, dir) = (open.file.take(), self.dir());
        let verified = self.store().run_blocking(move |store| {
            last.map_or(Ok(()), |last| last.sync())?;
            let disk = store.volume().disk;
            let checkpoint = Checkpoint::open(&*disk, upload_path(&dir, None))?;
            let damage = adopt_tables(&disk, &dir, checkpoint.first_block())?;
            Ok((checkpoint, damage))
        });
        let (checkpoint, damage) = verified.await?;
        let is_accepted = |kind: Kind| open.accepts_damage && kind == Kind::Messages;
        if let Some(refused) = damage.iter().find(|one| !is_accepted(one.kind)) {
            let why = refused.why.clone();
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        self.create_group(Some(checkpoint), open.snapshot_ms)
            .await?;
        let Self { shard, replica, .. } = *self;
        tracing::info!(%shard, %replica, damaged_tables = damage.len(), "a shard was loaded from a snapshot");
        self.shared.loads.damage.lock().insert(replica, damage);
        Ok(())
    }

    /// Writes the first snapshot of the new group. A lost shard begins its new epochs here, because no
    /// hold keeps clients away from it.
    async fn create_group(
        &self,
        checkpoint: Option<Checkpoint>,
        snapshot_ms: Option<u64>,
    ) -> io::Result<()> {
        let deps = &self.shared.deps;
        let view = deps.view();
        let shards = u32::try_from(view.shards.len()).unwrap_or(u32::MAX);
        let keys = deps.options.max_keys(shards);
        let replica = Arc::new(Replica::new(shards, keys, &self.shared.storage));
        let ids = (self.shard, self.replica);
        let machine = ShardMachine::new(&deps.barriers, ids, Arc::clone(&replica));
        let origin = Origin {
            checkpoint,
            term_steps: self.recreated.map_or(0, |start| start.seconds),
        };
        let recreation = self.recreated.map(|start| Recreation {
            seconds: start.seconds,
            level: view.level,
            hooks: view.hooks.table(),
            secret: secret(&*deps.rng),
        });
        let can_silence = view.level >= AUDIT_REPLAY;
        let adapt = move || {
            let mut shard = replica.shard.write();
            shard.leave_old_cluster();
            if can_silence {
                shard.silence_devices(snapshot_ms);
            }
            let commands = recreation.map(|recreation| recreation.commands(&shard));
            let entry = |command| Entry {
                running_ms: 0,
                command,
            };
            commands.into_iter().flatten().map(entry).collect()
        };
        let group = GroupId::Shard(self.shard);
        bootstrap_from(&deps.groups, group, self.replica, origin, machine, adapt).await
    }
}
