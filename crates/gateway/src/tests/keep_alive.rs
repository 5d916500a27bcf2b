//! Publishes that follow each other on one connection of the real HTTP server.

use fanfare_core::grant::Grants;
use fanfare_edge::limits::Rate;
use fanfare_host::simulated::{Machine, Network};
use fanfare_host::{Connector as _, Stream};
use fanfare_http::{ClientLimits, Limits, ListenerContext};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;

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
    stop: CancellationToken,
}

impl Publisher {
    fn new(fixture: &Fixture, headers: &str) -> Self {
        let network = Network::new(Duration::ZERO);
        let listener = network.machine().listen(SERVER.parse().unwrap()).unwrap();
        let service = fixture.router.clone();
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
}

/// Returns a publisher that may publish to `news`, and has done so twice.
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
    let mut connection = publisher.connection.unwrap();
    assert_eq!(connection.read(&mut [0]).await.unwrap(), 0);
}
