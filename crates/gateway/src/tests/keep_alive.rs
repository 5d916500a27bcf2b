//! Publishes that follow each other on one connection bypass the router. They must get the same
//! responses, and pass the same checks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use fanfare_core::grant::Grants;
use fanfare_edge::limits::Rate;
use fanfare_host::simulated::{Machine, Network};
use fanfare_host::{Connector as _, Stream};
use fanfare_http::{ClientLimits, Limits, ListenerContext};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use super::signed_in::{LIFETIME, SignedIn, token};
use super::*;
use crate::PollShortcut;

/// Private addresses have no rate limit. This one is reserved for documentation, and is never
/// contacted.
const CLIENT: [u8; 4] = [192, 0, 2, 1];
const SERVER: &str = "127.0.0.1:80";

/// A client of the real HTTP server, which sends the same headers with every publish.
struct Publisher {
    machine: Machine,
    connection: Option<Stream>,
    headers: String,
    /// The number of requests that have reached the router.
    routed: Arc<AtomicUsize>,
    stop: CancellationToken,
}

impl Publisher {
    fn new(fixture: &Fixture, headers: &str) -> Self {
        let network = Network::new(Duration::ZERO);
        let listener = network.machine().listen(SERVER.parse().unwrap()).unwrap();
        let routed = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&routed);
        let service = fixture
            .router
            .clone()
            .map_request(move |request: Request<Body>| {
                count.fetch_add(1, Ordering::Relaxed);
                request
            });
        let client = ClientLimits {
            header_timeout: LIFETIME * 100,
            idle_timeout: LIFETIME * 100,
            write_timeout: LIFETIME * 100,
            head_bytes: 16 << 10,
        };
        let context = ListenerContext {
            clients: Default::default(),
            clock: fixture.deps.clock.clone(),
            tracker: fixture.deps.tracker.unwatched(),
            stop: CancellationToken::new(),
            abort: CancellationToken::new(),
        };
        let stop = context.stop.clone();
        let limits = Limits::public(100, client);
        let server =
            fanfare_http::accept::<_, PollShortcut>("test", listener, service, limits, context);
        fixture.deps.tracker.spawn(server);
        Self {
            machine: network.machine_at(CLIENT.into()),
            connection: None,
            headers: headers.to_owned(),
            routed,
            stop,
        }
    }

    /// Returns the whole response, which the server writes at once.
    async fn publish(&mut self, query: &str, body: &str) -> String {
        if self.connection.is_none() {
            self.connection = Some(self.machine.connect(SERVER).await.unwrap());
        }
        let connection = self.connection.as_mut().unwrap();
        let request = format!(
            "POST /v1/publish?{query} HTTP/1.1\r\nHost: edge.example\r\nContent-Length: {}\r\n{}\r\n{body}",
            body.len(),
            self.headers,
        );
        connection.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::with_capacity(4 << 10);
        connection.read_buf(&mut response).await.unwrap();
        String::from_utf8(response).unwrap()
    }

    async fn status(&mut self, topic: &str) -> u16 {
        let response = self.publish(&format!("topic={topic}"), "1").await;
        response.split(' ').nth(1).unwrap().parse().unwrap()
    }

    fn routed(&self) -> usize {
        self.routed.load(Ordering::Relaxed)
    }
}

#[tokio::test(start_paused = true)]
async fn the_responses_are_the_same_as_on_new_connections() {
    let requests = [
        ("topic=news", "1"),
        ("topic=news", r#"{"a longer":"body"}"#),
        ("topic=live.a&event=goal", "2"),
        ("topic=live.a&ack=none", "3"),
        ("topic=news&expect=1-99", "4"),
        ("topic=live.a", "5"),
        ("topic=news", "not JSON"),
        ("topic=news", "6"),
        ("topic=a..b", "7"),
        ("topic=news", "8"),
        ("topic=$members.news", "9"),
    ];
    let run = async |keeps_connection: bool| {
        let fixture = Fixture::start().await;
        let headers = "Content-Type: application/json\r\nOrigin: http://edge.example\r\n";
        let mut publisher = Publisher::new(&fixture, headers);
        let mut responses = Vec::new();
        for (query, body) in requests {
            let response = publisher.publish(query, body).await;
            // The request IDs are equal too, because both gateways have the same seed.
            let (before, date) = response.split_once("\r\ndate: ").unwrap();
            responses.push(format!("{before}{}", date.split_once(" GMT").unwrap().1));
            publisher.connection.take_if(|_| !keeps_connection);
        }
        let placed = ["news", "live.a"].map(|topic| fixture.cluster.placed(topic));
        let counted = fixture.deps.metrics.requests.get();
        (publisher.routed(), (responses, placed, counted))
    };
    let ((all, expected), (some, actual)) = (run(false).await, run(true).await);
    assert_eq!(actual, expected);
    // The router gets the first request, those that are invalid, and the next one after each.
    assert_eq!((all, some), (requests.len(), 6));
}

#[tokio::test(start_paused = true)]
async fn a_publish_with_an_idempotency_key_is_always_routed() {
    let fixture = Fixture::start().await;
    let mut publisher = Publisher::new(&fixture, "Idempotency-Key: k\r\n");
    for _ in 0..2 {
        assert_eq!(publisher.status("news").await, 200);
    }
    assert_eq!(
        (publisher.routed(), fixture.cluster.placed("news").len()),
        (2, 1)
    );
}

/// Returns a publisher that may publish to `news`, and has done so without the router.
async fn signed_in(user: &SignedIn) -> Publisher {
    let grants = Grants {
        publish: vec!["news".parse().unwrap()],
        ..Grants::default()
    };
    let header = format!("Authorization: Bearer {}\r\n", token(&user.fixture, grants));
    let mut publisher = Publisher::new(&user.fixture, &header);
    for _ in 0..2 {
        assert_eq!(publisher.status("news").await, 200);
    }
    assert_eq!(publisher.routed(), 1);
    publisher
}

#[tokio::test(start_paused = true)]
async fn every_publish_needs_a_valid_token_that_allows_its_topic() {
    let user = SignedIn::start().await;
    assert_eq!(signed_in(&user).await.status("chat").await, 403);
    let mut publisher = signed_in(&user).await;
    tokio::time::advance(LIFETIME * 10).await;
    assert_eq!(publisher.status("news").await, 401);
    for withdraw in [SignedIn::revoke, SignedIn::replace_secret] {
        let user = SignedIn::start().await;
        let mut publisher = signed_in(&user).await;
        withdraw(&user);
        assert_eq!(publisher.status("news").await, 401);
    }
}

#[tokio::test(start_paused = true)]
async fn every_publish_counts_once_towards_the_rate_limit() {
    // This rate allows a burst of four requests.
    let user = SignedIn::with(|config| config.edge.requests = Rate::of(2)).await;
    let mut publisher = signed_in(&user).await;
    for expected in [200, 200, 429] {
        assert_eq!(publisher.status("news").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_publish_in_progress_at_a_stop_gets_the_last_response() {
    let user = SignedIn::start().await;
    let mut publisher = signed_in(&user).await;
    let stop = publisher.stop.clone();
    let requests = &user.fixture.deps.metrics.requests;
    let before = requests.get();
    user.fixture.cluster.elect(None);
    let stopping = async {
        user.fixture.sleep_secs(1).await;
        assert_eq!(requests.get(), before + 1);
        stop.cancel();
        user.fixture.cluster.elect(Some(NODES[1]));
    };
    let (response, ()) = tokio::join!(publisher.publish("topic=news", "1"), stopping);
    assert_contains(&response, "HTTP/1.1 200 OK\r\n");
    assert_contains(&response, "\r\nconnection: close\r\n");
    assert_eq!(publisher.routed(), 1);
    let mut connection = publisher.connection.unwrap();
    assert_eq!(connection.read(&mut [0]).await.unwrap(), 0);
}
