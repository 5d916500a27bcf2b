//! A starting node holds requests for a moment. All times are on the paused clock.

use futures_util::future::join_all;
use tokio::time::sleep;

use super::network::{Site, address, config, founding, send};
use super::*;

const PUBLISH: &str = "POST /v1/publish?topic=news";
/// The upper bound of a response that was not held.
const AT_ONCE: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);

fn grpc(site: &Site, node: u16) -> PublicClient {
    let (at, from) = (
        address(node, 1).to_string(),
        Arc::new(site.network.machine()),
    );
    PublicClient::connect(&at, from, Tasks::default(), ClientSettings::default()).unwrap()
}

fn draft() -> Draft {
    Draft::new("news".parse().unwrap(), ContentType::default(), "hi")
}

/// Starts an edge node whose storage node is not there, so that its start does not end.
async fn waiting_edge_node(site: &Site) -> Process {
    let config = Config {
        role: Role::Edge,
        ..config(1, &[0])
    };
    site.start(1, &MemDisk::new(), config, Mode::default())
        .await
}

/// Sends a request that must be refused after about `held`.
async fn assert_refused(site: &Site, line: &str, held: Duration) {
    let (response, took) = send(site, address(1, 0), line).await;
    assert!(response.starts_with("HTTP/1.1 503 "), "{line}: {response}");
    assert!((held..held + AT_ONCE).contains(&took), "{line}: {took:?}");
}

#[tokio::test(start_paused = true)]
async fn requests_that_arrive_shortly_before_a_node_serves_succeed() {
    for node in [0, 1] {
        let site = Site::new();
        let _edge_node = waiting_edge_node(&site).await;
        let disk = MemDisk::new();
        let storage = site.start_slowly(0, (&disk, 10 * LATENCY), config(0, &[]), founding());
        let client = grpc(&site, node);
        let (_storage, (published, _), (polled, _), over_grpc) = tokio::join!(
            storage,
            send(&site, address(node, 0), PUBLISH),
            send(&site, address(node, 0), "GET /v1/poll?topic=news&wait=0"),
            client.publish(draft(), GRACE),
        );
        assert!(published.starts_with("HTTP/1.1 200 "), "{published}");
        assert!(polled.starts_with("HTTP/1.1 200 "), "{polled}");
        over_grpc.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_held_for_two_seconds_or_half_of_its_timeout_and_a_probe_never() {
    let site = Site::new();
    let _node = waiting_edge_node(&site).await;
    let (client, clock) = (grpc(&site, 1), RealClock::new());
    client.overview().await.unwrap_err();
    assert!(clock.now() < AT_ONCE);
    let refused = client.publish(draft(), SECOND).await.unwrap_err();
    assert!(matches!(refused, CallError::Refused(_)), "{refused:?}");
    assert!(
        (SECOND / 2..SECOND).contains(&clock.now()),
        "{:?}",
        clock.now()
    );
    assert_refused(&site, "GET /v1/ready", Duration::ZERO).await;
    assert_refused(&site, "GET /", Duration::ZERO).await;
    assert_refused(&site, &format!("{PUBLISH}&timeout=1"), SECOND / 2).await;
    assert_refused(&site, PUBLISH, 2 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_start_takes_long_refuses_at_once() {
    let site = Site::new();
    let _node = waiting_edge_node(&site).await;
    assert_refused(&site, PUBLISH, 2 * SECOND).await;
    sleep(3 * SECOND).await;
    assert_refused(&site, PUBLISH, Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn requests_are_held_again_once_a_large_log_has_been_read() {
    let (site, disk) = (Site::new(), MemDisk::new());
    let starting = site.start_slowly(1, (&disk, 8 * SECOND), config(1, &[0]), Mode::default());
    let meanwhile = async {
        // The first response shows that the ports are open.
        send(&site, address(1, 0), "GET /v1/ready").await;
        sleep(6 * SECOND).await;
        assert_refused(&site, PUBLISH, Duration::ZERO).await;
    };
    let (_node, ()) = tokio::join!(starting, meanwhile);
    assert_refused(&site, PUBLISH, 2 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn sessions_beyond_the_limit_are_refused_at_once_and_leave_room_for_publishes() {
    let site = Site::new();
    let _node = waiting_edge_node(&site).await;
    // The sessions arrive one by one, because the listener's backlog is short.
    let session = async |number: usize| {
        sleep(LATENCY * u32::try_from(number).unwrap()).await;
        send(&site, address(1, 0), "GET /v1/tail?topic=news").await
    };
    let publish = async {
        sleep(SECOND * 3 / 2).await;
        assert_refused(&site, PUBLISH, 2 * SECOND).await;
    };
    let sessions = join_all((0..held::MAX_HELD + 3).map(session));
    let (responses, ()) = tokio::join!(sessions, publish);
    let at_once = responses.iter().filter(|(_, took)| *took < AT_ONCE);
    assert_eq!(at_once.count(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_refuses_the_requests_that_it_holds() {
    let site = Site::new();
    let process = waiting_edge_node(&site).await;
    let stop = async {
        sleep(SECOND).await;
        process.node.shutdown(GRACE).await;
    };
    tokio::join!(assert_refused(&site, PUBLISH, SECOND), stop);
}
