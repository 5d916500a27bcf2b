use super::*;

#[test]
fn routes_round_trip() {
    for group in [
        GroupId::Meta,
        GroupId::Shard(ShardId(0)),
        GroupId::Shard(ShardId(7)),
    ] {
        for kind in [
            Kind::Append,
            Kind::Vote,
            Kind::PreVote,
            Kind::Transfer,
            Kind::Snapshot,
            Kind::Fetch,
        ] {
            let route = Route {
                group,
                from: ReplicaId(1),
                to: ReplicaId(2),
            };
            assert_eq!(from_route(to_rpc(route, kind)), Ok((route, kind)));
        }
    }
}

#[test]
fn an_unknown_kind_is_refused() {
    let route = RaftRoute {
        shard: None,
        from: 1,
        to: 2,
        kind: 9,
    };
    assert!(from_route(route).is_err());
}
