//! Tests for a broker that was down while the others purged the log that it needs. It recovers from
//! a snapshot, with all the state that clients have seen.

use fanfare_core::gap::{Answer, GapReason, Since};
use fanfare_core::position::Position;

use crate::clients::{Publisher, delete, draft, keyed, page, resume};
use crate::world::{N1, SHARD, World, dir, eventually, next_node};

#[tokio::test(start_paused = true)]
async fn a_broker_restored_from_a_snapshot_knows_keys_tombstones_and_positions() {
    let mut world = World::tuned(3, |world| world.snapshot_after = 64 << 10).await;
    let leader = world.leader().await;
    let mut alice = world.publisher(leader);
    let first = alice
        .publish_committed(keyed("news", "first", "first"))
        .await;
    let ended = alice.commit("old", "gone").await;
    let (away, _) = next_node(leader);
    eventually("the follower has it", || {
        world.chain(away) == world.chain(leader)
    })
    .await;
    let had = world.chain(away).unwrap().0;
    world.stop(away).await;

    delete(world.peer(leader), "old").await;
    let text = "x".repeat(2_000);
    // The log is kept for a while for a follower that has only just left.
    let purged = |world: &World| {
        let mut others = world.nodes.values();
        others.all(|node| node.broker.status()[0].group.purged > had)
    };
    let mut n = 0;
    while n < 200 || !purged(&world) {
        assert!(n < 100_000, "nothing is purged");
        alice
            .publish_committed(keyed("news", &text, n.to_string()))
            .await;
        n += 1;
    }
    let last = alice.publish_committed(keyed("news", "last", "last")).await;
    let last = last.position.unwrap();

    world.start(away).await;
    eventually("it has caught up", || {
        world.chain(away).is_some() && world.chain(away) == world.chain(leader)
    })
    .await;
    let status = world.nodes[&away].broker.status();
    assert!(
        status[0].group.purged > had,
        "it did not recover from its own log"
    );

    // It can lead, and serve data that it never received as log entries.
    let to = status[0].replica;
    eventually("it leads", || {
        world.nodes[&leader].broker.transfer(SHARD, to);
        world.nodes[&away].broker.status()[0].group.role.serves
    })
    .await;
    let peer = world.nodes[&away].peer.clone();
    let mut bob = Publisher::of(&peer);
    let again = bob.publish_committed(keyed("news", "first", "first")).await;
    assert_eq!((again.position, again.duplicate), (first.position, true));
    let next = bob.publish_committed(draft("news", "next")).await;
    assert_eq!(next.position, Some(last.next()));
    let before = Position::new(last.epoch.0, last.offset.0 - 2);
    let after = page(&peer, "news", before, true).await.unwrap();
    let positions: Vec<_> = after.messages.iter().map(|m| m.position).collect();
    let expected: Vec<_> = (last.offset.0 - 1..=last.offset.0 + 1)
        .map(|n| Position::new(before.epoch.0, n))
        .collect();
    assert_eq!(positions, expected);
    let resumed = resume(&peer, "old", Since::After(ended)).await;
    let Answer::Gap(gap) = resumed.answer else {
        panic!("{:?}", resumed.answer)
    };
    assert_eq!((gap.reason, gap.from), (GapReason::EpochChanged, ended));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_reclaims_messages_that_are_not_retained() {
    let (mut world, mut alice) = World::single().await;
    let text = "x".repeat(50_000);
    // Fill several segments, of which the topic retains a part. This is far too little to make a
    // snapshot due.
    for _ in 0..200 {
        alice.commit("news", &text).await;
    }
    let purged = |world: &World| world.status(N1).map_or(0, |shard| shard.group.purged);
    assert_eq!(purged(&world), 0);
    world.stop(N1).await;
    // Free space is now below the reserve, half of which snapshots may use.
    let free = world.disk.space(&dir(N1)).unwrap().free;
    world.reserve = free / 2 * 3;
    world.start(N1).await;
    eventually("the log is purged", || purged(&world) > 0).await;
    world.stop(N1).await;
}
