//! A repository of snapshots in memory, and the commands that create and restore them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::Event;
use fanfare_client::{Address, Admin, Machine};
use fanfare_host::MemDisk;
use fanfare_host::simulated::InlineDisk;
use fanfare_snapshot::{Destination, Directory, Manifest, Repository, RestoreOptions, Uploads};
use fanfare_workload::nanos;

use crate::client::{endpoints, machine};
use crate::place::OPS;
use crate::world::{Running, World};

/// How long a command may take, including its waits for nodes and leaders.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// A repository, which outlasts every cluster. Clones share its files.
#[derive(Clone, Default)]
pub struct Backups(MemDisk);

/// A finished snapshot.
pub struct Snapshot {
    pub manifest: Manifest,
    /// The simulated time at which it was requested.
    pub started: Duration,
}

/// Returns a seed that no other command has, because each draws the numbers of its pins and loads.
fn command_seed(world: &World) -> u64 {
    world.plan.seed.wrapping_add(world.events.op())
}

impl Backups {
    fn open(&self, machine: &Machine) -> Repository {
        let disk = Arc::new(InlineDisk::new(self.0.clone(), Duration::ZERO));
        let (clock, rng) = (Arc::clone(&machine.clock), Arc::clone(&machine.chance));
        let store = Directory::new(disk, Arc::clone(&rng), "/backups".into());
        Repository::new(Box::new(store), clock, rng)
    }

    /// Starts to take a snapshot through node `at`.
    pub fn create(&self, world: &mut World, at: usize) -> Running<Result<Snapshot>> {
        let (backups, seed, started) = (self.clone(), command_seed(world), world.now());
        let node = endpoints(&world.places[at].name);
        world.begin("create", async move {
            let machine = machine(seed);
            let (repository, admin) = (backups.open(&machine), Admin::new(machine, &node));
            let creating = fanfare_snapshot::create(&repository, &admin, Uploads::Missing, &());
            let manifest = Box::pin(creating).await?.manifest;
            anyhow::Ok(Snapshot { manifest, started })
        })
    }

    /// Starts to bring back the lost shards through node `at`: from the newest snapshot, or else empty.
    pub fn recreate(&self, world: &mut World, at: usize, is_empty: bool) -> Running<Result<()>> {
        let backups = self.clone();
        let seed = command_seed(world);
        let node = endpoints(&world.places[at].name);
        world.begin("recreate", async move {
            let machine = machine(seed);
            let admin = Admin::new(machine.clone(), &node);
            let found = fanfare_snapshot::find_lost_shards(&admin).await?;
            if is_empty {
                for shard in found.lost {
                    Box::pin(fanfare_snapshot::start_empty(
                        &admin,
                        &*machine.clock,
                        shard,
                    ))
                    .await?;
                }
                return Ok(());
            }
            let repository = backups.open(&machine);
            let options = RestoreOptions::default();
            let restoring =
                fanfare_snapshot::restore_lost_shards(&repository, &admin, &found, &options, &());
            Box::pin(restoring).await?;
            anyhow::Ok(())
        })
    }

    /// Starts to restore a snapshot through the first node, after [`World::destroy`].
    pub fn restore(&self, world: &mut World, snapshot: &Snapshot) -> Running<Result<()>> {
        let snapshot_started = nanos(snapshot.started);
        (world.events).record_at(
            world.now(),
            "run",
            Event::Restore {
                snapshot_started,
                topic: None,
            },
        );
        let (backups, seed) = (self.clone(), command_seed(world));
        let node = world.places[0].name.clone();
        let options = RestoreOptions {
            id: Some(snapshot.manifest.id),
            wait: Some(COMMAND_TIMEOUT / 2),
            ..RestoreOptions::default()
        };
        world.begin("restore", async move {
            let machine = machine(seed);
            let ops = Address::read(&format!("http://{node}:{OPS}"))?;
            let admin = Admin::new(machine.clone(), &endpoints(&node));
            let destination = Destination {
                ops: &ops,
                ops_machine: &machine,
                admin: &admin,
            };
            let repository = backups.open(&machine);
            let restoring = fanfare_snapshot::restore(&repository, destination, &options, &());
            Box::pin(restoring).await?;
            anyhow::Ok(())
        })
    }
}
