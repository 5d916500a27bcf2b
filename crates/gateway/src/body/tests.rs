use std::convert::Infallible;

use fanfare_edge::config::EdgeConfig;
use fanfare_edge::testing::Fixture;

use super::*;

#[tokio::test]
async fn a_body_is_limited_by_its_size_and_by_the_shared_budget() {
    let mut config = EdgeConfig::default();
    config.publish.bytes = UNCOUNTED_BYTES as u32;
    let fixture = Fixture::open(config).await;
    let read = async |pieces: usize, max| {
        let pieces = vec![Ok::<_, Infallible>(vec![0; UNCOUNTED_BYTES]); pieces];
        let body = Body::from_stream(futures_util::stream::iter(pieces));
        match concatenate(body, max, fixture.edge.publisher().upload()).await {
            Ok(whole) => Ok(whole.len()),
            Err(BodyError::Refused(refusal)) => Err(refusal.code),
            Err(BodyError::Incomplete | BodyError::TimedOut) => panic!("the body is complete"),
        }
    };
    let two = 2 * UNCOUNTED_BYTES;
    assert_eq!(read(2, two - 1).await, Err(Code::PayloadTooLarge));
    assert_eq!(read(3, usize::MAX).await, Err(Code::Overloaded));
    assert_eq!(read(2, two).await, Ok(two));
}
