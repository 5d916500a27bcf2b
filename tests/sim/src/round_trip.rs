//! Ends a run with a snapshot and its restore, and compares the memory of every shard, the messages
//! of every topic, and the view.
//!
//! The load has ended and a single node is restored, so this costs little.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Line, Row};
use fanfare_client::NewKey;
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicPattern;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_core::view::View;
use fanfare_snapshot::{Manifest, ShardCopy};
use fanfare_workload::Replicas;
use fanfare_workload::tenants::FLOOD_PREFIX;

use crate::backups::{Backups, COMMAND_TIMEOUT};
use crate::client::connector;
use crate::plan::Kind;
use crate::shard_states::{Recorded, ensure_same};
use crate::world::{World, endpoint};

/// The time in which nodes notice that their clocks agree again.
const CLOCK_SYNC: Duration = Duration::from_secs(2);

/// Destroys and restores the cluster. `lines` have the final dumps of the run.
pub(crate) fn check(world: &mut World, lines: &[Line]) -> Result<()> {
    // The first nodes may have been removed.
    let (backups, member) = (Backups::default(), world.plan.nodes - 1);
    correct_clocks(world)?;
    world.shard_states.start();
    add_metadata(world, member)?;
    let creating = backups.create(world, member);
    let snapshot = world.finish("a snapshot", &creating, COMMAND_TIMEOUT)??;
    let (old_shards, old_view) = (world.shard_states.stop(), view_of(world, member)?);

    world.destroy(1);
    world.shard_states.start();
    let restoring = backups.restore(world, &snapshot);
    world.finish("the restore", &restoring, COMMAND_TIMEOUT)??;
    let new_shards = world.shard_states.stop();

    for copy in &snapshot.manifest.shards {
        compare_shard(copy, &old_shards, &new_shards)
            .with_context(|| format!("shard {} at entry {}", copy.shard, copy.entry))?;
    }
    compare_topics(lines, &dump(world)?)?;
    let new_view = view_of(world, 0)?;
    compare_view(&old_view, &new_view, &snapshot.manifest)
}

/// A node whose clock is wrong refuses to start a snapshot, or to restore it.
fn correct_clocks(world: &mut World) -> Result<()> {
    if !world.plan.faults.contains(&Kind::Skew) {
        return Ok(());
    }
    for place in &world.places {
        place.clock.set_skew(0);
    }
    world.pass(CLOCK_SYNC)
}

/// Stores the credentials that no load has. The rule is an entry in every shard, so that the state of
/// an idle one is recorded too.
fn add_metadata(world: &mut World, at: usize) -> Result<()> {
    let pattern: TopicPattern = "unused.>".parse()?;
    let rule = RuleLayer {
        class: Some(Class::Ephemeral),
        ..RuleLayer::default()
    };
    let mut key = NewKey::new("backend");
    key.publish.push(pattern.clone());
    world.administer(at, async move |admin| {
        admin.create_key(&key).await?;
        admin.revoke_subject("mallory").await?;
        admin.put_rule(&pattern, &rule).await?;
        admin.await_rules().await
    })
}

fn view_of(world: &mut World, at: usize) -> Result<Arc<View>> {
    let view = |world: &World| Some(world.places[at].inspector()?.view()?.0);
    world.until("a view", |world| view(world).is_some())?;
    view(world).context("the node has stopped")
}

/// Returns the dumps of the restored node.
fn dump(world: &mut World) -> Result<Vec<Line>> {
    let node = endpoint(&world.places[0]);
    let dumping = async move { Replicas::dump(&connector(), &node).await };
    let replicas = world.ask("the dumps", COMMAND_TIMEOUT, dumping)??;
    replicas.record(&world.events);
    Ok(world.events.take())
}

/// Compares the state at the snapshot's entry with the last one before the `Repair` of the hold.
fn compare_shard(copy: &ShardCopy, old: &Recorded, new: &Recorded) -> Result<()> {
    let shard = ShardId(copy.shard);
    let old = old.get(&shard).and_then(|states| states.get(&copy.entry));
    let old = old.context("its old state was not recorded")?;
    let mut states = new.get(&shard).context("it was not loaded")?.values();
    let new = states.rfind(|new| new.header.repaired == old.header.repaired);
    old.compare(new.context("it has other repairs")?)
}

/// A topic without its epoch.
#[derive(Debug, PartialEq, Eq)]
struct Topic<'a> {
    name: &'a str,
    head: u64,
    /// `None` for a topic of the flood, which may be trimmed between its dump and the snapshot.
    retained: Option<Retained<'a>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Retained<'a> {
    start: u64,
    chain: &'a str,
    rows: &'a [Row],
}

/// Returns the durable topics in the dumps among `lines`, sorted by name.
fn topics(lines: &[Line]) -> Vec<Topic<'_>> {
    let mut topics = BTreeMap::new();
    for line in lines {
        if let Event::Final {
            topic: name,
            class,
            start,
            head,
            chain,
            rows,
            ..
        } = &line.event
            && class.eq_ignore_ascii_case("durable")
        {
            let (start, head) = (*start, *head);
            let retained = Retained { start, chain, rows };
            let topic = Topic {
                name,
                head,
                retained: (!name.starts_with(FLOOD_PREFIX)).then_some(retained),
            };
            topics.insert(name, topic);
        }
    }
    topics.into_values().collect()
}

fn compare_topics(old: &[Line], new: &[Line]) -> Result<()> {
    let (old, new) = (topics(old), topics(new));
    ensure!(!old.is_empty(), "there is no topic to compare");
    ensure_same(&old, &new)
}

/// A field that is not named here must be the same in both views.
fn compare_view(old: &View, new: &View, manifest: &Manifest) -> Result<()> {
    let is_own = new.cluster != old.cluster && new.nodes.len() == 1;
    let is_complete = new.is_held() && new.shards.len() == old.shards.len();
    ensure!(is_own && is_complete, "{new:?}");
    let mut expected = View {
        lineage: Some(old.lineage()),
        predecessor: new.predecessor,
        last_snapshot_ms: manifest.started_ms,
        version: new.version,
        cluster: new.cluster,
        nodes: new.nodes.clone(),
        departing: Default::default(),
        missed: Default::default(),
        given_up: Default::default(),
        meta: new.meta.clone(),
        shards: new.shards.clone(),
        next_node: new.next_node,
        next_replica: new.next_replica,
        hold: new.hold.clone(),
        held_at: new.held_at,
        copy_of: new.copy_of.clone(),
        ..old.clone()
    };
    expected.rules.version = new.rules.version;
    Arc::make_mut(&mut expected.hooks).version = new.hooks.version;
    ensure_same(&[&expected], &[new])
}
