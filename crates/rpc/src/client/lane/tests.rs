use tonic::transport::Endpoint;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_wrong_connection_is_replaced_with_back_off() {
    let lane = Lane::new(|| Endpoint::from_static("http://127.0.0.1:1").connect_lazy());
    let is_current = |old: &Connection| Arc::ptr_eq(&old.wrong, &lane.connection().wrong);
    for backoff in [250, 500, 1_000, 2_000, 2_000] {
        let old = lane.connection();
        old.mark_wrong();
        tokio::time::advance(Duration::from_millis(backoff - 1)).await;
        assert!(is_current(&old));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(!is_current(&old));
    }
    let good = lane.connection();
    tokio::time::advance(STABLE).await;
    assert!(is_current(&good));
}
