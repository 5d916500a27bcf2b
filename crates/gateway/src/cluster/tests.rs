//! Broadcasts, announcements and watchers, on three storage nodes and an edge node in paused time.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_core::presence::{Counts, Member, MemberList, Snapshot};
use fanfare_edge::config::{EdgeConfig, EdgeDeps};
use fanfare_edge::testing::Fixture;
use fanfare_rpc::inspect::{InspectResponse, KnownNode, Responses};
use tokio::time::sleep;

use super::watcher::{Round, Watcher};
use super::*;

const EDGE: u64 = 3;
const MOMENT: Duration = Duration::from_millis(10);

#[derive(Default)]
struct World {
    nodes: [Cluster; 4],
    cut_off: Mutex<BTreeSet<u64>>,
    draining: Mutex<BTreeSet<u64>>,
    keys: Mutex<BTreeSet<String>>,
    log: Mutex<Vec<String>>,
    calls: Mutex<u64>,
}

impl World {
    async fn start() -> (Arc<Self>, Fixture) {
        let (world, fixture) = (Arc::new(Self::default()), Fixture::start().await);
        for (id, node) in (0..).zip(&world.nodes) {
            let deps = EdgeDeps {
                node: NodeId(id),
                stop: fixture.deps.stop.child_token(),
                ..fixture.deps.clone()
            };
            let edge = Edge::build(EdgeConfig::default(), deps).await.unwrap();
            let port = Port(Arc::clone(&world), id);
            node.register(port.clone());
            node.set_announcer(port.clone());
            node.start(edge, Arc::new(port), "test");
        }
        (world, fixture)
    }

    async fn log_after(&self, time: Duration) -> Vec<String> {
        sleep(time).await;
        std::mem::take(&mut self.log.lock())
    }
}

/// The world as one node sees it.
#[derive(Clone)]
struct Port(Arc<World>, u64);

fn known(id: u64) -> KnownNode {
    KnownNode {
        id: NodeId(id),
        name: id.to_string(),
        alive: true,
    }
}

impl Nodes for Port {
    fn direct(&self) -> Vec<KnownNode> {
        (0..=self.1.max(EDGE - 1)).map(known).collect()
    }

    fn call(
        &self,
        _: NodeId,
        node: KnownNode,
        requests: Vec<AdapterRequest>,
    ) -> BoxFuture<'_, InspectResponse> {
        let (Self(world, from), to) = (self, node.id.0);
        *world.calls.lock() += 1;
        let is_cut = *from != to
            && world
                .cut_off
                .lock()
                .iter()
                .any(|id| [*from, to].contains(id));
        async move {
            if is_cut {
                sleep(Duration::from_secs(3)).await;
                return NodeResponse::Failed("timeout".to_owned()).into();
            }
            let response = world.nodes[to as usize].0.clone().respond(requests).await;
            InspectResponse {
                response,
                edges: Vec::from_iter((to != EDGE).then(|| known(EDGE))),
            }
        }
        .boxed()
    }

    fn call_all(&self, request: AdapterRequest) -> BoxFuture<'_, Responses> {
        let calls = (0..=EDGE).map(|id| {
            let call = self.call(NodeId(id), known(id), vec![request.clone()]);
            call.map(move |result| (NodeId(id), (id.to_string(), result.response)))
        });
        futures_util::future::join_all(calls)
            .map(Responses::from_iter)
            .boxed()
    }
}

impl Service for Port {
    const NAME: &'static str = "test";
    type Request = char;
    type Response = u64;

    async fn respond(&self, _: &Edge, request: char) -> u64 {
        self.0.log.lock().push(format!("{}{request}", self.1));
        self.1
    }
}

impl Announcer for Port {
    fn publish<'a>(
        &'a self,
        _: &'a Edge,
        record: &'a str,
        active: bool,
        key: &'a str,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        async move {
            if self.0.draining.lock().contains(&self.1) {
                return Err(Refusal::for_publish(Code::Draining, "draining"));
            }
            if self.0.keys.lock().insert(key.to_owned()) {
                self.0.log.lock().push(format!("{record} {active}"));
            }
            Ok(())
        }
        .boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_reaches_each_node_once_and_in_order_while_another_hangs() {
    let (world, _fixture) = World::start().await;
    world.cut_off.lock().insert(1);
    for sender in [0, 3] {
        for event in ['a', 'b'] {
            world.nodes[sender].broadcast::<Port>(&event);
            tokio::task::yield_now().await;
        }
        let mut log = world.log_after(MOMENT).await;
        log.sort_by_key(|line| line.chars().next());
        assert_eq!(log, ["0a", "0b", "2a", "2b", "3a", "3b"]);
    }
    assert_eq!(world.nodes[0].ask::<Port>('c').await.unwrap(), [0, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn the_announcements_of_a_dead_node_end_once() {
    let (world, _fixture) = World::start().await;
    let [ended, _open] =
        ["a", "b"].map(|record| world.nodes[0].announce(record.to_owned()).unwrap());
    assert_eq!(
        world.log_after(Duration::from_secs(60)).await,
        ["a true", "b true"]
    );
    drop(ended);
    assert_eq!(world.nodes[3].announcements("").await.unwrap(), ["b"]);
    assert_eq!(world.log_after(MOMENT).await, ["a false"]);
    world.keys.lock().clear();
    world.cut_off.lock().insert(0);
    world.nodes[0].edge().deps().stop.cancel();
    assert_eq!(world.log_after(Duration::from_secs(35)).await, ["b false"]);
    assert!(
        world
            .nodes
            .iter()
            .all(|node| node.0.keeper.lock().is_empty())
    );
}

#[tokio::test(start_paused = true)]
async fn a_keeper_that_was_cut_off_ends_nothing() {
    let (world, _fixture) = World::start().await;
    let _open = world.nodes[3].announce("a".to_owned()).unwrap();
    assert_eq!(world.log_after(MOMENT).await, ["a true"]);
    world.cut_off.lock().insert(1);
    sleep(Duration::from_secs(60)).await;
    world.cut_off.lock().clear();
    assert!(world.log_after(Duration::from_secs(60)).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_publishes_through_another_and_then_makes_no_more_calls() {
    let (world, _fixture) = World::start().await;
    world.draining.lock().insert(0);
    drop(world.nodes[0].announce("a".to_owned()));
    assert_eq!(world.log_after(MOMENT).await, ["a true", "a false"]);
    let calls = *world.calls.lock();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(*world.calls.lock(), calls);
}

#[test]
fn an_update_has_the_json_of_earlier_releases() {
    let json = r#"{"owner":7,"sequence":1,"added":[[2,"a"]],"removed":[0]}"#;
    let update: keeper::UpdateRequest = serde_json::from_str(json).unwrap();
    assert_eq!(&*encode("", &update).body, json);
}

#[test]
fn a_slow_watcher_gets_combined_changes_without_its_own_member() {
    let snapshot = |ids: &str| {
        let members = ids
            .split(' ')
            .map(|id| Member {
                id: id.parse().unwrap(),
                data: None,
            })
            .collect();
        let list = MemberList {
            counts: Some(Counts::default()),
            members,
            ..MemberList::default()
        };
        Arc::new(Snapshot::default().after(list))
    };
    let client = Arc::new((AtomicBool::new(false), Mutex::new(Vec::new())));
    let shared = Arc::clone(&client);
    let listener = move |changes: &Changes| {
        let joined = changes.joined.iter().map(|one| format!("+{}", one.id));
        let left = changes.left.iter().map(|one| format!("-{}", one.id));
        let has_room = shared.0.load(Ordering::Relaxed);
        shared
            .1
            .lock()
            .extend(joined.chain(left).filter(|_| has_room));
        has_room
    };
    let mut watcher = Watcher::new(snapshot("a"), "me".parse().ok(), Box::new(listener));
    for ids in ["a b me", "a b c me"] {
        assert!(!watcher.catch_up(&mut Round::new(&snapshot(ids), true)));
    }
    client.0.store(true, Ordering::Relaxed);
    assert!(watcher.catch_up(&mut Round::new(&snapshot("b d"), true)));
    assert_eq!(*client.1.lock(), ["+b", "-a", "+d"]);
}
