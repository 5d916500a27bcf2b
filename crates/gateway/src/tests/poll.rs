//! Polls, short and long, as JSON and HTML.

use super::*;

/// The URL of `rel="next"`.
fn next(response: &HttpResponse) -> String {
    let link = response.header("link").strip_prefix('<').unwrap();
    link.strip_suffix(">; rel=\"next\"").unwrap().to_owned()
}

/// Returns the element that polls `url` every 5 seconds.
fn poller_for(url: &str) -> String {
    let url = url.replace('&', "&amp;");
    format!(
        r#"<div class="fanfare-poller" hx-get="{url}" hx-trigger="every 5s" hx-swap="outerHTML"></div>"#
    )
}

#[tokio::test(start_paused = true)]
async fn short_polls_continue_from_their_cursor() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish_all("news", &["1", "2", "3"]);
    let first = get(&fixture, "/v1/poll?topic=news").await;
    let read = first.poll();
    let all = [1, 2, 3].map(|n| format!("{}-{n} {n}", head.epoch.0));
    assert_eq!(first.items(), all);
    assert_eq!(
        (read.topics[0].answer.as_str(), read.topics[0].head),
        ("recovered", head)
    );
    assert!(!read.more);
    assert_eq!(first.header("cache-control"), "private, no-cache");
    assert_eq!(
        first.header("vary"),
        "Accept, Origin, Authorization, Cookie"
    );
    assert_eq!(
        next(&first),
        format!("/v1/poll?topic=news&cursor={}", read.cursor)
    );

    let nothing = get(&fixture, &next(&first)).await;
    let same = nothing.poll();
    assert!(same.items.is_empty() && same.cursor == read.cursor && !same.more);
    let tag = first.header("etag").to_owned();
    let unchanged = get_with(&fixture, &next(&first), &[("if-none-match", &tag)]).await;
    assert_eq!((unchanged.status, unchanged.body.as_str()), (304, ""));
    assert_eq!(unchanged.header("etag"), tag);

    let at = fixture.cluster.publish("news", "4");
    let fresh = get_with(&fixture, &next(&first), &[("if-none-match", &tag)]).await;
    assert_eq!(fresh.items(), [format!("{at} 4")]);
    assert_ne!(fresh.header("etag"), tag);
    assert_eq!(
        fixture.cluster.attachments(),
        0,
        "a short poll attaches nothing"
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_poll_stops_at_its_limit_and_continues_from_there() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish_numbers("news", 1..=600);
    let mut url = "/v1/poll?topic=news&from=earliest&limit=250".to_owned();
    let mut sizes = Vec::new();
    let mut seen = 0;
    loop {
        let response = get(&fixture, &url).await;
        let read = response.poll();
        for item in briefs(&read.items) {
            seen += 1;
            assert!(item.ends_with(&format!(" {seen}")), "{item}");
        }
        sizes.push(read.items.len());
        url = next(&response);
        if !read.more {
            break;
        }
    }
    assert_eq!(sizes, [250, 250, 100]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_response_holds_at_most_a_mebibyte_of_payload() {
    let fixture = Fixture::start().await;
    let large = "x".repeat(60_000);
    fixture.cluster.publish_all("a", &[large.as_str(); 12]);
    fixture.cluster.publish_all("b", &[large.as_str(); 12]);
    let url = "/v1/poll?topic=a&topic=b&from=earliest&limit=1000";
    let first = get(&fixture, url).await;
    let read = first.poll();
    assert_eq!((read.items.len(), read.more), (17, true));
    let rest = get(&fixture, &next(&first)).await.poll();
    assert_eq!((rest.items.len(), rest.more), (7, false));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_for_the_first_item() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(7);
    fixture.cluster.publish("news", "1");
    let begin = fixture.now();
    let polled = get(&fixture, "/v1/poll?topic=news&wait=25");
    let published = async {
        fixture.sleep_secs(7).await;
        fixture.cluster.publish("news", "2")
    };
    let (response, at) = tokio::join!(polled, published);
    assert_eq!(response.items(), [format!("{at} 2")]);
    assert_eq!((fixture.now() - begin).as_secs(), 7);

    let missed = fixture.cluster.publish("news", "3");
    let at_once = get(&fixture, &next(&response)).await;
    assert_eq!(at_once.items(), [format!("{missed} 3")]);
    assert_eq!((fixture.now() - begin).as_secs(), 7);

    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_only_once() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(10);
    let head = fixture.cluster.publish("news", "1");
    fixture.cluster.elect(None);
    let begin = fixture.now();
    let url = format!("/v1/poll?topic=news&wait=10&from={head}");
    let polled = get(&fixture, &url);
    let elected = async {
        fixture.sleep_secs(4).await;
        fixture.cluster.elect(Some(NODES[0]));
    };
    let (response, ()) = tokio::join!(polled, elected);
    let took = (fixture.now() - begin).as_millis();
    assert!((9_000..=10_100).contains(&took), "{took} ms");
    assert!(response.poll().items.is_empty());
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_bypasses_a_silent_leader() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    let seen = fixture.cluster.publish("news", "1");
    let at = fixture.cluster.publish("news", "2");
    fixture.cluster.mute(NODES[0]);
    fixture.cluster.elect(Some(NODES[1]));
    let begin = fixture.now();
    let url = format!("/v1/poll?topic=news&wait=20&from={seen}");
    let response = get(&fixture, &url).await;
    assert_eq!(response.items(), [format!("{at} 2")]);
    let took = fixture.now() - begin;
    assert!(took < Duration::from_secs(5), "{took:?}");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_head_request_times_out_after_five_seconds() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    fixture.cluster.elect(None);
    let begin = fixture.now();
    let one = get(&fixture, "/v1/poll?topic=news&from=latest");
    // This poll shares the next head request, not the one in flight.
    let other = async {
        fixture.deps.clock.sleep(Duration::from_millis(100)).await;
        get(&fixture, "/v1/poll?topic=news&from=latest").await
    };
    let (one, other) = tokio::join!(one, other);
    assert_eq!((one.status, other.status), (503, 503));
    let took = fixture.now() - begin;
    assert!(took < Duration::from_millis(5_500), "{took:?}");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_head_request_fails_its_waiters() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish("news", "1");
    fixture.cluster.crash();
    let begin = fixture.now();
    let url = "/v1/poll?topic=news&from=latest";
    let other = async {
        fixture.deps.clock.sleep(Duration::from_millis(50)).await;
        get(&fixture, url).await
    };
    let (one, other) = tokio::join!(get(&fixture, url), other);
    assert_eq!((one.status, other.status), (503, 503));
    let took = fixture.now() - begin;
    assert!(took < Duration::from_secs(1), "{took:?}");
    assert!(get(&fixture, url).await.poll().items.is_empty());
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_topic_gives_an_empty_poll_and_then_its_first_message() {
    let fixture = Fixture::start().await;
    let first = get(&fixture, "/v1/poll?topic=later").await;
    let read = first.poll();
    assert!(read.items.is_empty());
    assert_eq!(read.topics[0].head.offset.0, 0);
    let again = get(&fixture, &next(&first)).await;
    assert_eq!(again.poll().cursor, read.cursor);
    let at = fixture.cluster.publish("later", "born");
    let born = get(&fixture, &next(&first)).await;
    assert_eq!(born.items(), [format!("{at} born")]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_gap_alone_completes_a_poll() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    fixture.cluster.delete("news");
    let response = get(&fixture, &format!("/v1/poll?topic=news&from={at}")).await;
    let read = response.poll();
    let head = read.topics[0].head;
    assert_eq!(briefs(&read.items), [format!("epoch_changed {at}..{head}")]);
    assert!(
        get(&fixture, &next(&response))
            .await
            .poll()
            .items
            .is_empty()
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_minimum_position_is_reached_or_refused() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish("news", "1");
    let uri = |min| format!("/v1/poll?topic=news&min_position={min}");
    let good = get(&fixture, &uri(head)).await;
    assert_eq!(good.items().len(), 1);
    assert_eq!(good.header("cache-control"), "no-store");
    let bad = get(&fixture, &uri(head.next())).await;
    assert_eq!((bad.status, bad.header("cache-control")), (503, "no-store"));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_following_page_keeps_polling_and_is_unchanged_without_messages() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(2);
    let at = fixture.cluster.publish("news", "2 < 3");
    let first = get(&fixture, "/v1/poll?topic=news&format=html&follow=5").await;
    assert_eq!(first.status, 200);
    assert_eq!(first.header("content-type"), "text/html; charset=utf-8");
    assert_eq!(
        first.header("content-security-policy"),
        "default-src 'none'; sandbox"
    );
    let article = format!("data-position=\"{at}\"");
    assert!(first.body.contains(&article) && first.body.contains("<p>2 &lt; 3</p>"));
    let url = next(&first);
    assert_contains(&first.body, &poller_for(&url));
    let nothing = get(&fixture, &url).await;
    assert_eq!((nothing.status, nothing.body.as_str()), (204, ""));

    let waited = format!("{url}&wait=2");
    let poller = get(&fixture, &waited).await;
    assert_eq!(poller.status, 200);
    assert!(poller.body.starts_with("<div class=\"fanfare-poller\""));
    assert_contains(&poller.body, "load, every 7s");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_page_that_waits_long_for_a_topic_gets_a_fresh_cursor() {
    let fixture = Fixture::start().await;
    let first = get(&fixture, "/v1/poll?topic=later&format=html&follow=5").await;
    let url = next(&first);
    assert_eq!(get(&fixture, &url).await.status, 204);
    // Other topics are created meanwhile, in both shards.
    for topic in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        fixture.cluster.publish(topic, "hi");
    }
    fixture.cluster.pass_an_hour();
    let moved = get(&fixture, &url).await;
    assert_eq!(moved.status, 200);
    let young = next(&moved);
    assert_ne!(young, url);
    assert_eq!(moved.body, poller_for(&young), "nothing visible is redrawn");
    assert_eq!(get(&fixture, &young).await.status, 204);
    fixture.cluster.publish("later", "born");
    let born = get(&fixture, &young).await;
    assert_contains(&born.body, "<p>born</p>");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_unauthorized_page_learns_how_to_authenticate() {
    let fixture = Fixture::start().await;
    let url = "/v1/poll?topic=news&format=html";
    let plain = get_with(&fixture, url, &[("authorization", "Bearer x")]).await;
    assert_eq!(plain.status, 401);
    assert_eq!(plain.header("www-authenticate"), "Bearer");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_following_page_stops_on_permanent_errors_and_polls_through_temporary_ones() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    let gone = get(&fixture, "/v1/poll?topic=$vault&format=html&follow=5").await;
    assert_eq!(gone.status, 200);
    assert!(
        gone.body.starts_with("<aside class=\"fanfare-error\"") && !gone.body.contains("hx-get")
    );
    let plain = get(&fixture, "/v1/poll?topic=$vault&format=html").await;
    assert_eq!(plain.status, 400);
    let at = fixture.cluster.publish("news", "hi");
    let first = get(&fixture, "/v1/poll?topic=news&format=html&follow=5").await;
    fixture.cluster.elect(None);
    let later = get(&fixture, &next(&first)).await;
    assert_eq!((at.offset.0, later.status), (1, 503));
    assert_eq!(later.body, poller_for(&next(&first)));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_page_opened_without_a_leader_keeps_its_start_position() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(25);
    let at = fixture.cluster.publish("news", "1");
    fixture.cluster.publish("news", "2");
    fixture.cluster.elect(None);
    let url = format!("/v1/poll?topic=news&format=html&follow=5&wait=25&from={at}");
    let first = get(&fixture, &url).await;
    // htmx 2 swaps only 2xx responses, and the element sends its request only when it loads.
    assert_eq!(
        (first.status, first.header("cache-control")),
        (200, "no-store")
    );
    let again = format!("/v1/poll?topic=news&format=html&wait=25&follow=5&from={at}");
    assert_eq!(first.body, poller_for(&again));
    fixture.cluster.elect(Some(NODES[1]));
    let page = get(&fixture, &again).await;
    assert_eq!(page.status, 200);
    assert_contains(&page.body, "<p>2</p>");
    assert!(!page.body.contains("<p>1</p>"), "{}", page.body);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn one_refused_topic_refuses_the_whole_poll() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish("news", "1");
    let response = get(&fixture, "/v1/poll?topic=news&topic=$vault").await;
    assert_eq!(response.problem(), "400 invalid_topic none give_up");
    assert_eq!(fixture.cluster.reads(), (0, 0), "no request was sent");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn polls_at_one_position_share_a_request_and_a_late_one_sees_a_new_message() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    let url = format!("/v1/poll?topic=news&from={at}");
    let responses = futures_util::future::join_all((0..50).map(|_| get(&fixture, &url))).await;
    assert!(responses.iter().all(|one| one.items().is_empty()));
    let (requests, _) = fixture.cluster.reads();
    assert!(requests <= 3, "{requests}");
    let at = fixture.cluster.publish("news", "2");
    assert_eq!(get(&fixture, &url).await.items(), [format!("{at} 2")]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn polls_ask_again_if_their_shared_call_fails() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    fixture.cluster.crash();
    let url = format!("/v1/poll?topic=news&from={at}");
    let late = async {
        fixture.deps.clock.sleep(Duration::from_millis(50)).await;
        get(&fixture, &url).await
    };
    let (first, late) = tokio::join!(get(&fixture, &url), late);
    assert_eq!((first.status, late.status), (200, 200));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_poll_is_served_alone_and_does_not_hold_up_the_others_of_its_shard() {
    let fixture = Fixture::start().await;
    let url = |topic: &str| {
        let at = fixture.cluster.publish(topic, "1");
        format!("/v1/poll?topic={topic}&from={at}")
    };
    let slow_url = url("news");
    let other_url = url(&fanfare_edge::testing::neighbour("news"));
    fixture.cluster.slow_down("news");
    fixture.allow_waiting(1);
    let clock = &fixture.deps.clock;
    let began = clock.now();
    let other = async { (get(&fixture, &other_url).await, clock.now() - began) };
    let (slow, (other, took)) = tokio::join!(get(&fixture, &slow_url), other);
    assert_eq!((slow.status, other.status), (200, 200));
    assert!(took < Duration::from_millis(500), "{took:?}");
    fixture.close().await;
}
