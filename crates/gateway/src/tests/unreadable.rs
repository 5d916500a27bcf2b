//! Reads of history that some or all replicas cannot serve.

use fanfare_core::code::Code;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_page_fails_only_if_no_replica_can_read_it() {
    for code in [Code::Internal, Code::Overloaded] {
        let fixture = Fixture::start().await;
        fixture.cluster.publish_numbers("news", 1..=2);
        let uris = [
            "/v1/poll?topic=news",
            "/v1/poll?topic=news&from=earliest&wait=25",
            "/v1/history?topic=news",
        ];
        fixture.cluster.fail_pages(NODES[0], Some(code));
        fixture.cluster.fail_pages(NODES[1], Some(code));
        for uri in uris {
            let items = get(&fixture, uri).await.json()["items"].clone();
            assert_eq!(items.as_array().unwrap().len(), 2, "{uri}");
        }
        fixture.cluster.fail_pages(NODES[2], Some(code));
        for uri in uris {
            let problem = get(&fixture, uri).await.json();
            assert_eq!(problem["code"], code.as_str(), "{uri}");
            assert_eq!(problem["topic"], "news", "{uri}");
        }
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_waits_until_a_replica_can_read_again() {
    for code in [Code::Internal, Code::Overloaded] {
        let fixture = Fixture::start().await;
        let first = fixture.cluster.publish("news", "1");
        for node in NODES {
            fixture.cluster.fail_pages(node, Some(code));
        }
        let mut events = Events::listen(&fixture, "/v1/sse?topic=news&from=first").await;
        let second = fixture.cluster.publish("news", "2");
        fixture.sleep_secs(10).await;
        fixture.cluster.fail_pages(NODES[2], None);
        fixture.allow_waiting(2);
        assert_eq!(events.one_item().await, format!("{first} 1"));
        assert_eq!(events.one_item().await, format!("{second} 2"));
        drop(events);
        fixture.close().await;
    }
}
