//! Tests that a client recovers from faults of its own program or machine.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use fanfare_host::{Clock, Connector, RealClock, Stream, within};
use tokio::runtime::Builder;

use super::*;
use crate::testing::real_time;

async fn acking() -> FakeEdge {
    FakeEdge::start(|_| respond(200, &ack_json("news", 45))).await
}

#[tokio::test]
async fn a_token_function_that_panics_and_then_hangs_is_called_again() {
    let edge = acking().await;
    let calls = AtomicUsize::new(0);
    let client = over_http(machine(), &edge).timeout(Duration::from_secs(3_600));
    let client = client.token_from(move || match calls.fetch_add(1, Ordering::SeqCst) {
        0 => panic!("no session"),
        1 => std::future::pending().boxed(),
        _ => std::future::ready(Ok::<_, String>("t1".to_owned())).boxed(),
    });
    client.publish("news", "hi").await.unwrap();
    assert_eq!(edge.header(0, "authorization"), "Bearer t1");
    assert_eq!(client.token_error(), None);
}

#[tokio::test]
async fn a_key_is_trimmed_and_an_illegal_one_is_refused_without_being_repeated() {
    let edge = acking().await;
    let client = over_http(real_time(), &edge);
    client
        .clone()
        .token("key\r\n")
        .publish("news", "hi")
        .await
        .unwrap();
    assert_eq!(edge.header(0, "authorization"), "Bearer key");
    let client = client.token("s3cret\nkey");
    for error in errors_of_all_calls(&client).await {
        assert_eq!(error.code(), "invalid_argument");
        assert!(!format!("{error} {error:?}").contains("s3cret"));
    }
    assert_eq!(edge.received_requests().len(), 1);
}

#[tokio::test]
async fn nodes_are_reached_under_a_path() {
    let edge = acking().await;
    let client = Client::new(&format!("{}/push/", edge.server.url)).unwrap();
    let client = client.transports([Transport::Sse]);
    client.publish("news", "hi").await.unwrap();
    assert!(edge.uris()[0].starts_with("/push/v1/publish?"));
}

#[tokio::test]
async fn a_client_outlives_the_runtime_that_first_used_it() {
    let edge = acking().await;
    let client = over_http(real_time(), &edge)
        .token_from(|| std::future::ready(Ok::<_, String>("t1".to_owned())));
    let program = move || {
        let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
        runtime().block_on(async {
            client.publish("news", "first").await.unwrap();
            client
                .publish("chat", "left behind")
                .into_future()
                .now_or_never();
        });
        runtime().block_on(async {
            client.publish("news", "second").await.unwrap();
            client.flush().await.unwrap_err()
        })
    };
    let lost = tokio::task::spawn_blocking(program).await.unwrap();
    assert!(lost.to_string().contains("runtime was shut down"), "{lost}");
}

/// Panics at its first connection.
struct Faulty(AtomicUsize, Arc<dyn Connector>);

impl Connector for Faulty {
    fn connect(&self, address: &str) -> BoxFuture<'static, std::io::Result<Stream>> {
        assert!(self.0.fetch_add(1, Ordering::SeqCst) > 0, "out of sockets");
        self.1.connect(address)
    }
}

#[tokio::test]
async fn a_panic_in_the_background_fails_its_message_with_the_cause() {
    let edge = acking().await;
    let mut machine = real_time();
    machine.connector = Arc::new(Faulty(AtomicUsize::new(0), machine.connector));
    let client = over_http(machine, &edge);
    let error = client.publish("news", "hi").await.unwrap_err();
    assert!(error.to_string().contains("out of sockets"), "{error}");
    client.publish("news", "hi").await.unwrap();
}

/// A laptop's clock: only the wall time advances during sleep.
struct Laptop {
    real: RealClock,
    slept_ms: AtomicU64,
}

impl Clock for Laptop {
    fn now(&self) -> Duration {
        self.real.now()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms() + self.slept_ms.load(Ordering::SeqCst)
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.real.sleep_until(at)
    }
}

#[tokio::test]
async fn after_sleep_a_connection_is_replaced_without_waiting_for_its_heartbeat() {
    let edge = FakeEdge::start(|number| match number {
        0 => silent_after(&[SUBSCRIBED]),
        _ => silent_after(&[SUBSCRIBED, &event(41)]),
    })
    .await;
    let clock = Arc::new(Laptop {
        real: RealClock::new(),
        slept_ms: AtomicU64::new(0),
    });
    let mut machine = real_time();
    machine.clock = clock.clone();
    // Without the sleep, the dead connection would be kept for two hours.
    let client = over_http(machine, &edge).heartbeat(Duration::from_secs(3_600));
    let mut news = client.subscribe("news").await.unwrap();
    clock.slept_ms.store(8 * 3_600_000, Ordering::SeqCst);
    let item = within(&*clock, Duration::from_secs(60), news.next()).await;
    assert_eq!(item.unwrap().unwrap().to_string(), "7-41 news m41");
}

#[tokio::test]
async fn a_page_whose_url_is_too_long_is_not_repeated() {
    let edge = FakeEdge::start(|_| respond(414, "<h1>Too long</h1>")).await;
    let error = over_http(real_time(), &edge)
        .page("news")
        .await
        .unwrap_err();
    assert_eq!((error.code(), edge.uris().len()), ("http_414", 1));
}
