//! Tests for publishing on one replica: receipts, keys, expectations, batches, runs and permits.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::link::Verdict;
use fanfare_core::message::Draft;
use fanfare_core::position::Position;
use fanfare_core::receipt::Reached;

use crate::clients::{draft, keyed, not_placed, placed, refused};
use crate::world::{N1, World, eventually};

#[tokio::test(start_paused = true)]
async fn receipts_come_in_the_order_of_the_drafts() {
    let (world, mut alice) = World::single().await;
    alice.send_numbers("news", 500).await;
    let mut last: Option<Position> = None;
    for seq in 1..=500 {
        let response = alice.next_response().await.unwrap();
        assert_eq!(response.seq, seq);
        let receipt = placed(response.verdict);
        assert_eq!(receipt.reached, Reached::Durable);
        let position = receipt.position.unwrap();
        let expected = last.map_or(position, Position::next);
        assert_eq!((position, position.offset.0), (expected, seq));
        last = Some(position);
    }
    let metrics = world.metrics(N1);
    assert_eq!(metrics.batched_drafts.get(), 500);
    let batches = metrics.batches.get();
    assert!(batches < 250, "{batches} batches of 500 drafts");
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_gets_the_original_position_and_a_different_payload_is_refused() {
    let (_world, mut alice) = World::single().await;
    let first = alice.publish_committed(keyed("news", "a", "k")).await;
    let repeat = alice.publish_committed(keyed("news", "a", "k")).await;
    assert_eq!(repeat.position, first.position);
    assert!(repeat.duplicate && !first.duplicate);
    let other = alice.publish(keyed("news", "b", "k")).await;
    assert_eq!(not_placed(other), Code::IdempotencyMismatch);
    let late = Draft {
        key_age_ms: 200_000,
        ..keyed("news", "a", "old")
    };
    let late = refused(alice.publish(late).await);
    assert_eq!(late.code, Code::IdempotencyExpired);
}

#[tokio::test(start_paused = true)]
async fn a_failed_expectation_reports_the_head() {
    let (_world, mut alice) = World::single().await;
    let first = Draft {
        expect: Some(Position::NONE),
        ..draft("news", "a")
    };
    let head = alice.publish_committed(first.clone()).await.position;
    let again = refused(alice.publish(first).await);
    assert_eq!((again.code, again.head), (Code::ExpectationFailed, head));
    let next = Draft {
        expect: head,
        ..draft("news", "b")
    };
    assert!(alice.publish_committed(next).await.position > head);
}

#[tokio::test(start_paused = true)]
async fn a_redirected_run_stays_closed_when_the_node_becomes_leader() {
    let mut world = World::unplaced(1).await;
    let mut alice = world.publisher(N1);
    let verdict = alice.publish(draft("news", "a")).await;
    assert!(matches!(verdict, Verdict::Reroute(_)), "{verdict:?}");
    world.place(1);
    world.leader().await;
    let verdict = alice.publish(draft("news", "b")).await;
    assert!(matches!(verdict, Verdict::Reroute(_)), "{verdict:?}");
    alice.run = 2;
    let first = alice.publish_committed(draft("news", "a")).await;
    let second = alice.publish_committed(draft("news", "b")).await;
    assert_eq!(first.position.map(Position::next), second.position);
}

#[tokio::test(start_paused = true)]
async fn drafts_beyond_the_limit_on_bytes_wait_and_keep_their_order() {
    let world = World::tuned(1, |world| world.options.shard_bytes = 1_000).await;
    let mut alice = world.publisher(N1);
    for _ in 0..100 {
        alice.send(draft("news", "x".repeat(2_000))).await;
    }
    for seq in 1..=100 {
        let response = alice.next_response().await.unwrap();
        let position = placed(response.verdict).position.unwrap();
        assert_eq!((response.seq, position.offset.0), (seq, seq));
    }
}

#[tokio::test(start_paused = true)]
async fn a_held_draft_is_reported_and_then_refused_before_its_deadline() {
    let world = World::tuned(3, |world| world.options.shard_bytes = 1_000).await;
    let (leader, mut alice) = world.first_message().await;
    let waited = async || world.peer(leader).saturation().await.unwrap().disk_writes;
    world.net.cut(leader);
    alice.send(draft("news", "x".repeat(2_000))).await;
    assert!(waited().await < Duration::from_millis(1));
    alice.timeout_ms = 200;
    let held = alice.send(draft("news", "x")).await;
    assert!(waited().await >= Duration::from_millis(20));
    let response = alice.next_response().await.unwrap();
    assert_eq!(response.seq, held);
    assert_eq!(not_placed(response.verdict), Code::Overloaded);
    assert_eq!(world.metrics(leader).overloaded.get(), 1);
    assert!(waited().await < Duration::from_millis(1));
}

/// Starts a node whose shards share four times `shard_bytes` for further drafts.
async fn with_little_memory(shard_bytes: usize) -> World {
    World::tuned(1, |world| {
        world.options.shard_bytes = shard_bytes;
        world.options.history_budget = 16 * shard_bytes as u64;
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn a_draft_without_memory_for_its_bytes_is_refused_and_not_placed() {
    let world = with_little_memory(1_000).await;
    let mut alice = world.publisher(N1);
    let large = alice.publish(draft("news", "x".repeat(5_000))).await;
    assert_eq!(not_placed(large), Code::Overloaded);
    alice.commit_numbers("news", 20).await;
    assert_eq!(world.metrics(N1).overloaded.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_neighbour_of_a_flood_has_memory_when_the_flood_has_none() {
    let world = with_little_memory(48_000).await;
    let mut alice = world.publisher(N1);
    let sized = |topic, bytes| draft(topic, "x".repeat(bytes));
    for _ in 0..20 {
        let verdict = alice.publish(sized("t.noisy.log", 200_000)).await;
        assert_eq!(not_placed(verdict), Code::Overloaded);
    }
    alice.send(sized("t.noisy.log", 190_000)).await;
    alice.send(sized("t.quiet.chat", 50_000)).await;
    for _ in 0..2 {
        placed(alice.next_response().await.unwrap().verdict);
    }
}

#[tokio::test(start_paused = true)]
async fn a_half_closed_link_responds_to_what_was_sent_and_ends() {
    let (_world, mut alice) = World::single().await;
    alice.send_numbers("news", 10).await;
    let mut responses = alice.half_close();
    let mut count = 0;
    while let Some(response) = responses.recv().await {
        placed(response.verdict);
        count += 1;
    }
    assert_eq!(count, 10);
}

#[tokio::test(start_paused = true)]
async fn acked_messages_and_keys_survive_a_restart() {
    let (mut world, mut alice) = World::single().await;
    let mut last = None;
    for n in 0..50 {
        last = alice
            .publish_committed(keyed("news", n.to_string(), n.to_string()))
            .await
            .position;
    }
    world.restart(N1).await;
    let mut alice = world.publisher(N1);
    let repeat = alice.publish_committed(keyed("news", "49", "49")).await;
    assert_eq!((repeat.position, repeat.duplicate), (last, true));
    let next = alice.publish_committed(draft("news", "next")).await;
    assert_eq!(next.position, last.map(Position::next));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_drafts_and_places_none() {
    let world = World::tuned(1, |world| world.reserve = u64::MAX / 2).await;
    let mut alice = world.publisher(N1);
    let full = alice.publish(draft("news", "a")).await;
    assert_eq!(not_placed(full), Code::StorageFull);
    let live = alice
        .publish_committed(draft("live.a", "needs no disk"))
        .await;
    assert_eq!(live.reached, Reached::Ephemeral);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_grown_is_replaced_by_a_snapshot_and_nothing_is_lost() {
    let mut world = World::tuned(1, |world| world.snapshot_after = 64 << 10).await;
    let mut alice = world.publisher(N1);
    let text = "x".repeat(1_000);
    for n in 0..200 {
        alice
            .publish_committed(keyed("news", &text, n.to_string()))
            .await;
    }
    eventually("a snapshot", || {
        world.status(N1).unwrap().group.snapshot > 0
    })
    .await;
    let dump = world.dump(N1).await;
    world.restart(N1).await;
    let again = world.dump(N1).await;
    assert_eq!(again[0].records, dump[0].records);
    assert_eq!(again[0].chain, dump[0].chain);
    let mut alice = world.publisher(N1);
    let repeat = alice.publish_committed(keyed("news", &text, "7")).await;
    assert!(repeat.duplicate);
}
