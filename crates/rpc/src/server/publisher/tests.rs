use fanfare_core::code::Code;

use super::*;
use crate::server::tests::Script;

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_no_response_for_a_minute_is_dropped() {
    let (out, mut body) = mpsc::channel(1);
    let stream = PublishStream {
        service: Arc::new(Arc::<Script>::default()),
        id: "r-1".to_owned(),
        drafts: None,
        window: Window::default(),
        held: None,
        last_meta: None,
        out,
    };
    let send_results = |seconds| {
        let refusal = Refusal::for_publish(Code::Overloaded, "no room");
        let sent = stream.send_results([(1, Err(refusal))]);
        tokio::time::timeout(Duration::from_secs(seconds), sent)
    };
    assert!(matches!(send_results(1).await, Ok(Ok(()))));
    assert!(send_results(59).await.is_err(), "it is waited for");
    assert!(matches!(send_results(61).await, Ok(Err(ClientGone))));
    assert!(body.recv().await.is_some());
    assert!(matches!(send_results(1).await, Ok(Ok(()))));
}
