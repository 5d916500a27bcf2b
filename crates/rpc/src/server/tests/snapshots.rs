//! A `SnapshotAdmin` that responds with what it was asked, and a test that the values survive the wire.

use fanfare_core::id::ClusterId;

use super::*;
use crate::snapshots::{
    Chunk, FinishedSnapshot, LoadRequest, LoadStatus, LoadStep, LostShards, PinId, PinRequest,
    PinStatus, ReadRequest, RecreateRequest, ReleaseRequest, ShardSources, SnapshotAdmin,
    SnapshotStart, Source, StoredView,
};

const START: SnapshotStart = SnapshotStart {
    cluster: ClusterId(1),
    lineage: ClusterId(2),
    shards: 3,
    started_ms: 4,
};

pub(super) struct Echo;

fn reply<T: Send + 'static>(value: T) -> Reply<T> {
    async move { Ok(value) }.boxed()
}

fn sources(shard: ShardId) -> ShardSources {
    let source = Source {
        replica: ReplicaId(5),
        node: NodeId(6),
        node_name: "n6".to_owned(),
    };
    ShardSources {
        index: shard.0.into(),
        sources: vec![source],
    }
}

impl SnapshotAdmin for Echo {
    fn begin_snapshot(&self, _caller: Caller) -> Reply<SnapshotStart> {
        reply(START)
    }

    fn locate_shard(&self, _caller: Caller, shard: ShardId) -> Reply<ShardSources> {
        reply(sources(shard))
    }

    fn pin_shard(&self, _caller: Caller, request: PinRequest) -> Reply<PinStatus> {
        let checkpoint_bytes = request.index.checked_sub(1);
        reply(PinStatus { checkpoint_bytes })
    }

    fn read_pin(&self, _caller: Caller, request: ReadRequest) -> Reply<Chunk> {
        let data = format!("{request:?}").into();
        reply(Chunk { data })
    }

    fn release_pin(&self, _caller: Caller, _request: ReleaseRequest) -> Reply<()> {
        reply(())
    }

    fn read_view(&self, _caller: Caller) -> Reply<StoredView> {
        // gRPC's default limit is 4 MiB, and a view with many revocations is larger.
        let data = vec![0; 5 << 20].into();
        reply(StoredView {
            data,
            cluster_name: String::new(),
        })
    }

    fn finish_snapshot(&self, _caller: Caller, _snapshot: FinishedSnapshot) -> Reply<()> {
        reply(())
    }

    fn recreate_shards(&self, _caller: Caller, request: RecreateRequest) -> Reply<LostShards> {
        reply(LostShards {
            cluster: START.cluster,
            lost: request.shards,
            unavailable: Vec::new(),
            last_snapshot_ms: 0,
        })
    }

    fn load_shard(&self, _caller: Caller, request: LoadRequest) -> Reply<LoadStatus> {
        reply(LoadStatus::Failed(format!("{request:?}")))
    }
}

#[tokio::test(start_paused = true)]
async fn the_values_of_a_snapshot_survive_the_wire() {
    let public = public().await;
    let (client, shard) = (public.client(), ShardId(7));
    assert_eq!(client.begin_snapshot().await, Ok(START));
    assert_eq!(client.locate_shard(shard).await, Ok(sources(shard)));
    let pin = PinId {
        node: NodeId(6),
        number: u64::MAX,
    };
    for (index, checkpoint_bytes) in [(0, None), (1, Some(0))] {
        let request = PinRequest {
            pin,
            shard,
            replica: ReplicaId(5),
            index,
        };
        let status = client.pin_shard(request).await;
        assert_eq!(status, Ok(PinStatus { checkpoint_bytes }));
    }
    for table in [None, Some(0)] {
        let request = ReadRequest {
            pin,
            table,
            offset: 8,
            max_bytes: 9,
        };
        let chunk = client.read_pin(request).await.unwrap();
        assert_eq!(chunk.data, format!("{request:?}"));
    }
    assert_eq!(client.read_view().await.unwrap().data.len(), 5 << 20);
}

#[tokio::test(start_paused = true)]
async fn the_steps_of_a_load_survive_the_wire() {
    let public = public().await;
    let begin = LoadStep::Begin {
        total_bytes: 1,
        accepts_damage: true,
        snapshot_ms: Some(2),
    };
    let write = |table| LoadStep::Write {
        table,
        position: 2,
        data: "3".into(),
    };
    for step in [
        begin,
        write(None),
        write(Some(0)),
        LoadStep::Finish,
        LoadStep::Cancel,
        LoadStep::Empty,
    ] {
        let request = LoadRequest {
            cluster: START.cluster,
            shard: ShardId(7),
            number: u64::MAX,
            step,
        };
        let echo = LoadStatus::Failed(format!("{request:?}"));
        assert_eq!(public.client().load_shard(request).await, Ok(echo));
    }
}
