use fanfare_core::testing::draft;
use fanfare_edge::auth::Client;

use super::*;
use crate::testing::Fixture;

#[tokio::test(start_paused = true)]
async fn a_retry_is_never_stored_after_a_later_message_of_its_topic() {
    let fixture = Fixture::start().await;
    fixture.limit_rate("t.>", 1);
    let anybody = fixture.edge.access().authenticate(None, Client::default());
    let anybody = anybody.unwrap();
    let (stream, clock) = (fixture.edge.publish_stream(&anybody), &*fixture.deps.clock);
    let mut messages = Messages::new(stream, &anybody.rights, clock, Duration::from_secs(5));
    // The rate admits two. The stream forgets the refusal of `t.2` among so many.
    for number in 0..2_000 {
        messages
            .submit(draft(&format!("t.{number}"), "first"))
            .await;
    }
    fixture.sleep_secs(2).await;
    assert!(messages.submit(draft("t.2", "second")).await.is_none());
    assert!(messages.finish().await[2].is_err());
    assert_eq!(fixture.cluster.placed("t.2"), ["second"]);
    fixture.close().await;
}
