use super::*;
use crate::id::ClusterId;
use crate::level::KNOWN;
use crate::shard::EPOCH_ORIGIN_MS;
use crate::testing::{CLUSTER, bootstrap, done, refused, running_cluster};
use crate::view::{self, Command};

const SNAPSHOT_MS: u64 = EPOCH_ORIGIN_MS + 400_000;
const NOW_MS: u64 = EPOCH_ORIGIN_MS + 499_000;
/// The `seconds` of the repair that a restore at [`NOW_MS`] asks for.
const SECONDS: u64 = 500;
const SHARDS: u32 = 6;

/// Returns a snapshot of three nodes, whose shards have 100 bytes each.
fn source() -> Source {
    Source {
        view: running_cluster(3, SHARDS),
        snapshot_ms: SNAPSHOT_MS,
        shard_bytes: vec![100; SHARDS as usize],
        only: None,
    }
}

fn only(shard: u32) -> Source {
    Source {
        only: Some(ShardId(shard)),
        ..source()
    }
}

/// Returns the view of empty nodes with one disk budget.
fn empty_nodes(count: u64, history_disk: u64) -> View {
    let mut new = bootstrap(count, SHARDS);
    new.cluster = ClusterId(8);
    let mut view = View::empty();
    done(&mut view, &Command::Bootstrap(new));
    for node in view.nodes.values_mut() {
        node.history_disk = history_disk;
    }
    view
}

fn restored(nodes: u64, source: &Source) -> View {
    View::restored(empty_nodes(nodes, 600), source, NOW_MS).unwrap()
}

fn load(view: &mut View, shard: ShardId) {
    let seconds = SECONDS;
    done(view, &Command::ShardLoaded { shard });
    done(view, &Command::ShardRestored { shard, seconds });
}

#[test]
fn a_restored_view_is_held_on_its_new_nodes_and_continues_the_lineage() {
    let mut source = source();
    source.view.rules.max_topics = 9;
    let (view, old) = (restored(1, &source), &source.view);
    assert_eq!((view.cluster, view.lineage()), (ClusterId(8), CLUSTER));
    assert_eq!((view.nodes.len(), view.rules.max_topics), (1, 9));
    assert!(view.rules.version.min(view.hooks.version) > old.version);
    assert_eq!(view.last_snapshot_ms, SNAPSHOT_MS);
    for row in &view.shards {
        assert!(row.begun && view.is_unloaded(row.id), "{row:?}");
        assert_eq!(view.pending_repair(row.id), Some(SECONDS));
    }
    let again = restored(1, &Source { view, ..source });
    assert_eq!(again.lineage(), CLUSTER);
}

#[test]
fn shards_are_loaded_evenly_and_then_spread_over_the_zones() {
    let mut new = empty_nodes(6, 600);
    for (node, zone) in new.nodes.values_mut().zip(["a", "a", "b", "b", "c", "c"]) {
        node.zone = Some(zone.to_owned());
    }
    let view = View::restored(new, &source(), NOW_MS).unwrap();
    let replicas = view.shards.iter().flat_map(|row| &row.replicas);
    let mut first: Vec<u64> = replicas.map(|replica| replica.node.0).collect();
    first.sort_unstable();
    assert_eq!(first, [1, 2, 3, 4, 5, 6]);
    let plan = placement::plan(&view, &BTreeSet::new());
    assert_eq!(plan.len(), view.shards.len());
    for row in plan {
        let zones: BTreeSet<_> = row.nodes.iter().map(|id| &view.nodes[id].zone).collect();
        assert_eq!(zones.len(), 3, "{row:?}");
    }
}

#[test]
fn only_an_empty_view_is_restored_and_only_with_a_hold() {
    let (mut view, first) = (View::empty(), restored(3, &source()));
    let unheld = Command::Restore(Arc::new(source().view));
    assert_eq!(refused(&mut view, &unheld), view::Refusal::BadBootstrap);
    let (cluster, restore) = (first.cluster, Command::Restore(Arc::new(first.clone())));
    done(&mut view, &restore);
    assert_eq!(view, first);
    let again = refused(&mut view, &restore);
    assert_eq!(again, view::Refusal::Bootstrapped { cluster });
}

#[test]
fn a_shard_must_fit_the_share_that_it_has_once_all_replicas_are_placed() {
    let refusal =
        |nodes, disk, source: Source| View::restored(empty_nodes(nodes, disk), &source, NOW_MS);
    for nodes in [1, 3] {
        let exceeded = refusal(nodes, 599, source());
        assert!(
            matches!(exceeded, Err(Refusal::ShareExceeded { needed: 600, .. })),
            "{exceeded:?}"
        );
    }
    assert!(refusal(6, 300, source()).is_ok());
    assert!(refusal(1, 100, only(2)).is_ok());
    assert!(refusal(1, 99, only(2)).is_err());
}

#[test]
fn a_shard_above_its_share_is_restored_onto_nodes_like_its_old_ones() {
    let restore = |nodes, disk| {
        let mut flooded = Source {
            view: running_cluster(nodes, SHARDS),
            shard_bytes: vec![350; SHARDS as usize],
            ..source()
        };
        for node in flooded.view.nodes.values_mut() {
            node.history_disk = 600;
        }
        View::restored(empty_nodes(nodes, disk), &flooded, NOW_MS)
    };
    // Five nodes have different numbers of replicas.
    for nodes in [1, 3, 5] {
        assert!(restore(nodes, 600).is_ok(), "{nodes} nodes");
    }
    assert!(restore(3, 590).is_ok());
    let exceeded = restore(3, 570);
    assert!(
        matches!(exceeded, Err(Refusal::ShareExceeded { needed: 600, .. })),
        "{exceeded:?}"
    );
}

#[test]
fn an_old_binary_an_early_clock_and_a_contradiction_are_refused() {
    let mut new = empty_nodes(3, 600);
    let early = View::restored(new.clone(), &source(), SNAPSHOT_MS - 1);
    assert_eq!(early, Err(Refusal::ClockBehind { seconds: 1 }));
    let absent = View::restored(new.clone(), &only(SHARDS), NOW_MS);
    assert_eq!(absent, Err(Refusal::BadSource));
    new.nodes.get_mut(&NodeId(2)).unwrap().level = KNOWN - 1;
    let (node, level) = ("n2".to_owned(), KNOWN);
    let old = View::restored(new, &source(), NOW_MS);
    assert_eq!(old, Err(Refusal::BinaryTooOld { node, level }));
}

#[test]
fn a_restore_continues_only_in_its_own_lineage_and_until_it_is_resumed() {
    let mut view = restored(3, &source());
    let mut older = source();
    older.snapshot_ms -= 1;
    older.shard_bytes[0] += 1;
    let larger = view.continue_restore(&older);
    assert!(matches!(larger, Err(Refusal::ShareExceeded { .. })));
    load(&mut view, ShardId(0));
    assert_eq!(view.continue_restore(&older), Ok(SNAPSHOT_MS));
    older.view.cluster = ClusterId(9);
    assert_eq!(view.continue_restore(&older), Err(Refusal::OtherCluster));

    (1..SHARDS).for_each(|shard| load(&mut view, ShardId(shard)));
    assert_eq!(view.continue_restore(&source()), Ok(SNAPSHOT_MS));
    done(&mut view, &Command::Resume);
    assert_eq!(view.continue_restore(&source()), Err(Refusal::OtherCluster));
}

#[test]
fn a_scratch_cluster_takes_further_topics_but_is_never_resumed() {
    let mut view = restored(1, &only(2));
    assert_eq!(view.continue_restore(&only(3)), Ok(SNAPSHOT_MS));
    assert_eq!(view.continue_restore(&source()), Err(Refusal::Scratch));
    (0..SHARDS).for_each(|shard| load(&mut view, ShardId(shard)));
    assert_eq!(refused(&mut view, &Command::Resume), view::Refusal::Scratch);
}

#[test]
fn a_cold_copy_of_an_unfinished_restore_still_lacks_its_shards() {
    let mut view = restored(1, &only(2));
    load(&mut view, ShardId(2));
    let (after, seconds) = (SECONDS, 600);
    done(&mut view, &Command::AdoptCopy { after, seconds });
    assert!(view.is_scratch() && view.is_unloaded(ShardId(0)));
    assert!(!view.is_unloaded(ShardId(2)));
}
