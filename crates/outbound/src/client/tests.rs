//! Tests the reuse and the limits of connections.

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::testing::{HANG, Server, listen, pass_minutes};

fn start(alpn: Alpn) -> (Arc<Server>, Client) {
    let server = Server::start();
    let options = Options {
        alpn,
        public_names: true,
        body_timeout: Duration::from_secs(60),
        max_age: MAX_AGE,
    };
    let client = Client::new(&server.network, options);
    (server, client)
}

async fn post(client: &Client, url: &str) -> Result<Response, Error> {
    client
        .post(&Target::parse(url).unwrap(), &[], "{}".into())
        .await
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_reused_until_a_request_on_it_is_abandoned() {
    for alpn in [Alpn::Http1, Alpn::Http2] {
        let (server, client) = start(alpn);
        server.script(429, "try later");
        server.script(HANG, "");
        assert_eq!(post(&client, &server.url).await.unwrap().status, 429);
        tokio::select! {
            response = post(&client, &server.url) => panic!("{response:?}"),
            () = server.hangs.notified() => assert_eq!(server.connections.get(), 1),
        }
        assert_eq!(post(&client, &server.url).await.unwrap().status, 200);
        assert_eq!(server.connections.get(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_in_constant_use_is_replaced_at_its_maximum_age() {
    for alpn in [Alpn::Http1, Alpn::Http2] {
        let (server, client) = start(alpn);
        for connections in [1, 1, 1, 2] {
            assert_eq!(post(&client, &server.url).await.unwrap().status, 200);
            assert_eq!(server.connections.get(), connections);
            tokio::time::sleep(MAX_AGE / 3).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_error_ends_the_use_of_an_http2_connection_but_not_its_other_requests() {
    let (server, client) = start(Alpn::Http2);
    server.script(HANG, "");
    server.script(500, "broken");
    let others = async {
        server.hangs.notified().await;
        assert_eq!(post(&client, &server.url).await.unwrap().body, b"broken");
        assert_eq!(server.connections.get(), 1);
        assert_eq!(post(&client, &server.url).await.unwrap().status, 200);
    };
    tokio::select! {
        response = post(&client, &server.url) => panic!("{response:?}"),
        () = others => assert_eq!(server.connections.get(), 2),
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_shares_http2_connections() {
    let (server, client) = start(Alpn::Http2);
    for response in join_all((0..250).map(|_| post(&client, &server.url))).await {
        assert_eq!(response.unwrap().status, 200);
    }
    assert!(server.connections.get() <= 3);
}

#[tokio::test(start_paused = true)]
async fn half_of_the_incoming_descriptors_are_borrowed_and_returned_when_idle() {
    let (server, client) = start(Alpn::Http1);
    let responses = join_all((0..4).map(|_| post(&client, &server.url))).await;
    assert!(matches!(
        responses[..],
        [Ok(_), Ok(_), Ok(_), Err(Error::NoDescriptor)]
    ));
    assert_eq!(server.incoming.available_permits(), 2);
    pass_minutes(1).await;
    assert_eq!(server.incoming.available_permits(), 4);
}

#[tokio::test(start_paused = true)]
async fn only_the_beginning_of_a_long_response_is_read() {
    let (server, client) = start(Alpn::Http1);
    server.script(200, &"x".repeat(1 << 20));
    assert_eq!(post(&client, &server.url).await.unwrap().body.len(), 4_096);
    assert!(post(&client, &server.url).await.unwrap().body.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_status_counts_although_its_body_never_ends() {
    let (server, client) = start(Alpn::Http1);
    let (listener, url) = listen(&server.machine);
    let serve = async {
        let (mut stream, _) = listener.accept().await?;
        stream.read_u8().await?;
        stream.write_all(b"HTTP/1.1 202 Accepted\r\n\r\n").await?;
        stream.read_to_end(&mut Vec::new()).await
    };
    let (response, closed) = tokio::join!(post(&client, &url), serve);
    assert_eq!(response.unwrap().status, 202);
    closed.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_name_with_a_private_address_is_not_contacted() {
    let (server, client) = start(Alpn::Http1);
    let response = post(&client, &server.url.replace("127.0.0.1", "localhost")).await;
    assert!(matches!(response, Err(Error::NotPublic)));
    assert_eq!(server.connections.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_the_server_did_not_process_is_sent_on_three_connections() {
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const GOAWAY_BEFORE_ANY_STREAM: [u8; 17] = [0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let (server, client) = start(Alpn::Http2);
    let (listener, url) = listen(&server.machine);
    let mut streams = Vec::new();
    let serve = async {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"{}") {
                request.push(stream.read_u8().await.unwrap());
            }
            streams.push(stream.clone());
            stream.write_all(&SETTINGS).await.unwrap();
            stream.write_all(&GOAWAY_BEFORE_ANY_STREAM).await.unwrap();
        }
    };
    tokio::select! {
        response = post(&client, &url) => assert!(matches!(response, Err(Error::Declined))),
        () = serve => {}
    }
    assert_eq!(streams.len(), 3);
}
