//! The scripted `HistoryAdmin`, and a test that its values survive the wire.

use fanfare_core::id::Generation;

use super::*;
use crate::storage::{HistoryAdmin, NodeStorage, ScrubStatus};

pub(super) fn node_storage() -> NodeStorage {
    NodeStorage {
        level: 9,
        disk_bytes: 1,
        disk_budget_bytes: 2,
        memory_bytes: 3,
        free_bytes: Some(4),
        scrub_age: Some(Duration::from_secs(5)),
        damage: vec![(ShardId(6), "7.msgs has a bad block".to_owned())],
        unconfirmed_budget_bytes: 8,
        unconfirmed_budget_loss: "it would trim 9 bytes".to_owned(),
        snapshot_age: Some(Duration::from_secs(10)),
    }
}

fn scrub(finished: u64) -> ScrubStatus {
    ScrubStatus {
        generation: Generation(5),
        requested: 2,
        finished,
        replicas: 4,
        scrubbed: 3,
        problems: vec!["quarantine has files".to_owned()],
    }
}

impl HistoryAdmin for Arc<Script> {
    fn start_scrub(&self, _caller: Caller) -> Reply<ScrubStatus> {
        std::future::ready(Ok(scrub(1))).boxed()
    }

    fn scrub_status(&self, _caller: Caller) -> Reply<ScrubStatus> {
        std::future::ready(Ok(scrub(2))).boxed()
    }

    fn accept_damage(&self, _caller: Caller, shard: ShardId) -> Reply<u64> {
        std::future::ready(Ok(shard.0.into())).boxed()
    }

    fn confirm_budget(&self, _caller: Caller, bytes: u64) -> Reply<()> {
        assert_eq!(bytes, 8);
        std::future::ready(Ok(())).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn storage_and_scrubs_reach_the_client_whole() {
    let public = public().await;
    let client = public.client();
    let storage = client.survey().await.unwrap().storage;
    assert_eq!(Vec::from_iter(storage.into_values()), [node_storage()]);
    assert_eq!(client.start_scrub().await, Ok(scrub(1)));
    assert_eq!(client.scrub_status().await, Ok(scrub(2)));
    assert_eq!(client.accept_damage(ShardId(7)).await, Ok(7));
    assert_eq!(client.confirm_budget(8).await, Ok(()));
}
