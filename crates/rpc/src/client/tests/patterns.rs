//! Tests for pattern links and searches between nodes.

use fanfare_core::gap::{GapReason, TrimmedBy};
use fanfare_core::pattern_link::{Matched, MatchedItem, ShardPlace, needs_upgrade};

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

/// Returns the scripted response on a link, which has every kind of event.
pub(super) fn events(pattern: &TopicPattern, &Follow { shard, after }: &Follow) -> Vec<Followed> {
    let (at, why) = (after.unwrap(), ReadError::Reroute(redirect(3)));
    vec![
        Followed::Start { shard, at },
        Followed::Run {
            shard,
            items: items(pattern),
            through: at,
        },
        Followed::Progress(vec![(shard, at)]),
        Followed::Erased { shard, through: 8 },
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
        limit: 10,
        bytes: 1_000,
    }
}

/// Follows one shard, closes the link, and returns all events.
async fn follow_once(peer: &dyn Peer) -> Vec<Followed> {
    let (shards, rx) = mpsc::channel(1);
    shards.send(FOLLOW).await.unwrap();
    drop(shards);
    let (mut link, mut all) = (peer.follow(search().pattern, rx), Vec::new());
    while link.recv_many(&mut all, 10).await > 0 {}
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
