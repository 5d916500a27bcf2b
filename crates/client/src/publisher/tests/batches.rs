//! Over HTTP, a publisher sends the drafts that have queued up in batches.

use std::sync::atomic::AtomicBool;

use fanfare_types::message::Ack;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::testing::Recorded;

/// Returns its token only once it is released, so that drafts queue up until then.
struct Withheld(CancellationToken);

impl crate::Tokens for Withheld {
    fn token(&self, _renew: bool) -> BoxFuture<'static, Option<crate::Secret>> {
        let released = self.0.clone().cancelled_owned();
        released.map(|()| Some(crate::Secret::new("t1"))).boxed()
    }
}

/// Queues the texts for one topic, lets the publisher send them, and returns their outcomes.
async fn publish_all(edge: &FakeEdge, texts: &[String]) -> Vec<Result<Acked, PublishError>> {
    publish_with(edge, texts, Ack::Committed, true).await
}

/// Like `publish_all`, with this kind of ack, and with or without keys.
async fn publish_with(
    edge: &FakeEdge,
    texts: &[String],
    ack: Ack,
    keys: bool,
) -> Vec<Result<Acked, PublishError>> {
    let mut options = options_via(Via::Http);
    options.keys = keys;
    let (mut machine, release) = (machine(), CancellationToken::new());
    machine.tokens = Arc::new(Withheld(release.clone()));
    let publisher = Publisher::start(machine, FakeEdge::endpoints(&[edge]), options);
    let mut pending = Vec::new();
    for text in texts {
        let mut draft = draft("news", None);
        draft.content.payload = Bytes::from(text.clone());
        draft.ack = ack;
        pending.push(publisher.submit(draft).await.unwrap());
    }
    release.cancel();
    let mut outcomes = Vec::new();
    for one in &mut pending {
        outcomes.push(one.outcome().await);
    }
    outcomes
}

/// Returns `count` different texts of `length` bytes.
fn texts(count: usize, length: usize) -> Vec<String> {
    (0..count).map(|n| format!("{n:0>length$}")).collect()
}

/// Returns the texts of the requests that `filter` accepts, in the order in which they arrived.
fn received(edge: &FakeEdge, filter: impl Fn(&Recorded) -> bool) -> Vec<String> {
    let requests = edge.received_requests().into_iter().filter(filter);
    requests.flat_map(|request| request.texts()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_long_queue_needs_few_requests_and_keeps_its_order() {
    let edge = FakeEdge::requests(|_, request| request.ack_all());
    let sent = texts(250, 3);
    assert!(publish_all(&edge, &sent).await.iter().all(Result::is_ok));
    assert_eq!(received(&edge, |_| true), sent);
    assert!(edge.uris().len() <= 2, "{:?}", edge.uris());
}

#[tokio::test(start_paused = true)]
async fn a_batch_stays_below_a_megabyte() {
    let edge = FakeEdge::requests(|_, request| request.ack_all());
    let outcomes = publish_all(&edge, &texts(40, 60_000)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    let requests = edge.received_requests();
    assert!(requests.iter().any(Recorded::is_batch));
    assert!(requests.iter().all(|one| one.body.len() < 1_000_000));
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_split_after_a_413_and_only_the_oversized_message_fails() {
    let fits = |request: &Recorded| request.body.len() <= 2_000;
    let edge = FakeEdge::requests(move |_, request| match fits(request) {
        true => request.ack_all(),
        false => respond(413, "<h1>Too large</h1>"),
    });
    let mut sent = texts(60, 100);
    sent[30] = "x".repeat(3_000);
    let mut outcomes = publish_all(&edge, &sent).await;

    assert_eq!(failure(outcomes.remove(30)), "payload_too_large");
    assert!(outcomes.iter().all(Result::is_ok));
    sent.remove(30);
    assert_eq!(received(&edge, fits), sent);
    assert!(
        edge.received_requests()
            .iter()
            .any(|one| one.is_batch() && fits(one))
    );
}

#[tokio::test(start_paused = true)]
async fn messages_go_one_by_one_through_a_proxy_that_refuses_batches() {
    let edge = FakeEdge::requests(|_, request| match request.is_batch() {
        true => respond(404, "<h1>Not found</h1>"),
        false => request.ack_all(),
    });
    let sent = texts(20, 2);
    assert!(publish_all(&edge, &sent).await.iter().all(Result::is_ok));
    assert_eq!(received(&edge, |request| !request.is_batch()), sent);
    assert!(edge.received_requests().iter().any(Recorded::is_batch));
}

#[tokio::test(start_paused = true)]
async fn lines_without_a_response_are_sent_again_in_order_and_with_their_keys() {
    let was_cut = AtomicBool::new(false);
    let edge = FakeEdge::requests(move |_, request| {
        if request.is_batch() && !was_cut.swap(true, Ordering::SeqCst) {
            let ack = ack_json("news", 45);
            return respond(200, &format!("{{\"index\":0,\"ack\":{ack}}}\n{{\"ind"));
        }
        request.ack_all()
    });
    let outcomes = publish_all(&edge, &texts(20, 2)).await;
    assert!(outcomes.iter().all(Result::is_ok));

    let requests = edge.received_requests();
    let cut = requests.iter().position(Recorded::is_batch).unwrap();
    let (batch, later) = (&requests[cut], &requests[cut + 1..]);
    let repeated: Vec<String> = later.iter().flat_map(Recorded::texts).collect();
    assert!(repeated.starts_with(&batch.texts()[1..]), "{repeated:?}");
    let key = batch.lines()[1]["key"].to_string();
    assert_eq!(later[0].headers["idempotency-key"], key);
}

#[tokio::test(start_paused = true)]
async fn a_refused_line_is_reported_as_it_would_be_alone() {
    let refusal =
        r#"{"status":412,"code":"expectation_failed","outcome":"not_placed","advice":"give_up"}"#;
    let edge = FakeEdge::requests(|_, request| {
        request.respond(|text| match text {
            "07" => Err(refusal.to_owned()),
            _ => Ok(ack_json("news", 45)),
        })
    });
    let mut outcomes = publish_all(&edge, &texts(20, 2)).await;
    let Err(PublishError::Refused(error)) = outcomes.remove(7) else {
        panic!("not refused")
    };
    assert!(error.is(Code::ExpectationFailed));
    assert_eq!(error.status, crate::Status::Http(412));
    assert!(outcomes.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_refused_message_with_ack_none_is_not_overtaken() {
    let stored = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let (kept, was_refused) = (stored.clone(), AtomicBool::new(false));
    // Like a node, this one does not hold back the lines behind a refused one with `ack=none`.
    let edge = FakeEdge::requests(move |_, request| {
        request.respond(|text| {
            if text == "07" && !was_refused.swap(true, Ordering::SeqCst) {
                return Err(problem("rate_limited", "retry_later"));
            }
            kept.lock().push(text.to_owned());
            Ok(ack_json("news", 45))
        })
    });
    let sent = texts(20, 2);
    let outcomes = publish_with(&edge, &sent, Ack::None, true).await;
    assert!(outcomes.iter().all(Result::is_ok));
    assert_eq!(*stored.lock(), sent);
}

#[tokio::test(start_paused = true)]
async fn lines_that_a_proxy_may_have_forwarded_are_never_reported_as_not_placed() {
    for (status, may_be_stored) in [(413, true), (400, true), (404, false), (431, false)] {
        let was_rejected = AtomicBool::new(false);
        let edge = FakeEdge::requests(move |_, request| {
            if request.is_batch() && !was_rejected.swap(true, Ordering::SeqCst) {
                return respond(status, "<h1>Rejected</h1>");
            }
            request.respond(|_| Err(problem("invalid_argument", "give_up")))
        });
        let outcomes = publish_all(&edge, &texts(20, 2)).await;
        let is_unknown = matches!(outcomes[10], Err(PublishError::Unknown(_)));
        assert_eq!(is_unknown, may_be_stored, "{status}: {:?}", outcomes[10]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_without_a_key_reaches_a_proxy_with_a_size_limit_only_once() {
    let edge = FakeEdge::requests(|_, request| match request.body.len() <= 500 {
        true => request.ack_all(),
        false => respond(413, "<h1>Too large</h1>"),
    });
    let sent = texts(20, 100);
    let outcomes = publish_with(&edge, &sent, Ack::Committed, false).await;
    assert!(outcomes.iter().all(Result::is_ok));
    assert_eq!(received(&edge, |_| true), sent);
}
