//! Tests for pattern links and searches between nodes.

use fanfare_core::gap::{GapReason, TrimmedBy};
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{
    Follow, Matched, MatchedItem, PatternRun, ShardPlace, needs_upgrade,
};

use super::*;
use crate::server::Routes;

const PLACE: ShardPlace = ShardPlace {
    repaired: 1,
    index: 9,
    note: 24,
};
const FOLLOW: Follow = Follow {
    shard: ShardId(4),
    after: Some(PLACE),
};

fn items(pattern: &TopicPattern) -> Vec<Matched> {
    let gap = testing::trimmed(TrimmedBy::Age, Position::new(7, 0), Position::new(7, 1));
    let topic = testing::topic(&format!("{}7", pattern.prefix()));
    let matched = |item| Matched {
        entry: 5,
        topic: topic.clone(),
        item,
    };
    vec![
        matched(MatchedItem::Gap(gap)),
        matched(MatchedItem::Message(message(2))),
    ]
}

/// Returns the scripted response to a search.
pub(super) fn matches(request: &MatchRequest) -> Matches {
    Matches {
        items: items(&request.pattern),
        ..Matches::pattern_gap(GapReason::DataLoss, request.after, request.min_index)
    }
}

fn empty_run(newest: u64) -> PatternRun {
    PatternRun {
        shard: FOLLOW.shard,
        through: PLACE,
        newest,
        ..PatternRun::default()
    }
}

/// Returns the scripted response on a link whose first pattern is this. It has every kind of event.
pub(super) fn events(pattern: &TopicPattern, &Follow { shard, after }: &Follow) -> Vec<Followed> {
    let (at, why) = (after.unwrap(), ReadError::Reroute(redirect(3)));
    vec![
        Followed::Start { shard, at },
        Followed::Run(PatternRun {
            items: items(pattern),
            matches: BTreeMap::from([(1, vec![0, 1])]),
            ..empty_run(1)
        }),
        Followed::Run(empty_run(1)),
        Followed::Run(PatternRun {
            skipped: vec![1],
            ..empty_run(1)
        }),
        Followed::Erased {
            shard,
            through: 8,
            patterns: vec![1],
        },
        Followed::Ended { shard, why },
    ]
}

fn search() -> MatchRequest {
    MatchRequest {
        shard: FOLLOW.shard,
        pattern: "orders.>".parse().unwrap(),
        after: PLACE,
        until: Some(30),
        min_index: 20,
        replay: None,
        limit: 10,
        bytes: 1_000,
    }
}

/// Follows two patterns in one shard, and returns the events until that has ended.
async fn follow_once(peer: &dyn Peer) -> Vec<Followed> {
    let (updates, rx) = mpsc::channel(1);
    let patterns = [search().pattern, "orders.8".parse().unwrap()];
    let update = FollowUpdate {
        removed: vec![9],
        added: (1..).zip(patterns).collect(),
        shards: vec![FOLLOW],
    };
    updates.send(update).await.unwrap();
    let (mut link, mut all) = (peer.follow(rx), Vec::new());
    while !matches!(all.last(), Some(Followed::Ended { .. })) {
        all.push(link.recv().await.unwrap());
    }
    all
}

#[tokio::test(start_paused = true)]
async fn events_and_matches_arrive_unchanged() {
    let pair = pair();
    let peer = pair.peer(2);
    assert_eq!(
        follow_once(&*peer).await,
        events(&search().pattern, &FOLLOW)
    );
    assert_eq!(peer.matching(search()).await, Ok(matches(&search())));
}

/// The server's side of this call is also what an edge of such a release gets.
#[tokio::test(start_paused = true)]
async fn a_node_with_a_link_for_each_pattern_serves_all_patterns_on_one() {
    let callee = local_state(2, view(&[(1, nowhere()), (2, nowhere())]));
    let router = peer_routes(services(&Arc::default(), &callee)).into_axum_router();
    let router = router.route_service("/fanfare.peer.v1.Peer/FollowPatterns", Routes::default());
    let old = serve(Routes::from(router));
    let caller = local_state(1, view(&[(1, nowhere()), (2, old.address.clone())]));
    let clients = clients(&caller, Arc::new(machine()));
    let received = follow_once(&*clients.peer(NodeId(2)).unwrap()).await;

    let (shard, why) = (FOLLOW.shard, ReadError::Reroute(redirect(3)));
    let (start, empty) = (
        Followed::Start { shard, at: PLACE },
        Followed::Run(empty_run(2)),
    );
    let expected = [
        start.clone(),
        empty.clone(),
        Followed::Run(PatternRun {
            items: items(&search().pattern),
            matches: BTreeMap::from([(1, vec![0, 1])]),
            ..empty_run(2)
        }),
        empty.clone(),
        start,
        empty,
        Followed::Erased {
            shard,
            through: 8,
            patterns: vec![1, 2],
        },
        Followed::Ended { shard, why },
    ];
    assert_eq!(received, expected);
}

#[tokio::test(start_paused = true)]
async fn a_node_of_an_older_release_is_not_ready() {
    let old = serve(Routes::default());
    let caller = local_state(1, view(&[(1, nowhere()), (2, old.address)]));
    let clients = clients(&caller, Arc::new(machine()));
    let peer = clients.peer(NodeId(2)).unwrap();
    let (shard, why) = (FOLLOW.shard, ReadError::Refused(needs_upgrade()));
    assert_eq!(peer.matching(search()).await, Err(why.clone()));
    assert_eq!(peer.heads(vec![shard]).await, [Err(why.clone())]);
    assert_eq!(follow_once(&*peer).await, [Followed::Ended { shard, why }]);
}
