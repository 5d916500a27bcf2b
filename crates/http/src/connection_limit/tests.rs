use std::time::Duration;

use fanfare_host::{Connector as _, TcpConnector, TcpListener};
use tokio::io::AsyncReadExt as _;

use super::*;

const TEST_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn a_closed_connection_frees_its_permit() {
    let metrics = Arc::new(ConnectionMetrics::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let listener =
        ConnectionLimit::new(1, Arc::clone(&metrics)).apply(Box::new(listener), |_| Some(()));
    let first = TcpConnector.connect(&address).await.unwrap();
    let (kept, _) = listener.accept().await.unwrap();
    let mut second = TcpConnector.connect(&address).await.unwrap();
    let ended = async {
        let mut none = [0; 1];
        // The operating system may report either end of file or a reset.
        assert!(!matches!(second.read(&mut none).await, Ok(1..)));
    };
    let mut next = listener.accept();
    tokio::select! {
        _ = &mut next => panic!("accepted a connection above the limit"),
        () = ended => {}
    }
    assert_eq!((metrics.open.get(), metrics.closed.get()), (1, 1));
    drop((first, kept));
    assert_eq!(metrics.open.get(), 0);
    let _third = TcpConnector.connect(&address).await.unwrap();
    drop(
        tokio::time::timeout(TEST_TIMEOUT, next)
            .await
            .unwrap()
            .unwrap(),
    );
}
