//! Tests the TLS client and server over real sockets.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::net::{Connector as _, Listener as _, Stream, TcpConnector, TcpListener};

const CA: &str = include_str!("../../testdata/ca.pem");

fn certificate() -> Certificate {
    let key = include_str!("../../testdata/node.key.pem");
    Certificate::read(include_str!("../../testdata/node.pem"), key).unwrap()
}

fn other() -> Certificate {
    let key = include_str!("../../testdata/other.key.pem");
    Certificate::read(include_str!("../../testdata/other.pem"), key).unwrap()
}

fn trusting(pem: &str) -> TlsConnector {
    TlsConnector::trusting(Arc::new(TcpConnector), pem).unwrap()
}

/// Starts an echo server.
async fn echo(secured: Arc<TlsAcceptor>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let tasks = tokio_util::task::TaskTracker::new();
    tasks.clone().spawn(async move {
        loop {
            let (stream, from) = listener.accept().await.unwrap();
            let mut stream = secured.over(&stream, from);
            tasks.spawn(async move {
                let mut piece = vec![0; 5_000];
                while let Ok(read @ 1..) = stream.read(&mut piece).await {
                    if stream.write_all(&piece[..read]).await.is_err() {
                        return;
                    }
                }
                stream.shutdown().await.ok();
            });
        }
    });
    address
}

async fn echoed(stream: &mut Stream, text: &[u8]) -> Vec<u8> {
    stream.write_all(text).await.unwrap();
    let mut back = vec![0; text.len()];
    stream.read_exact(&mut back).await.unwrap();
    back
}

#[tokio::test]
async fn data_of_any_size_round_trips() {
    let address = echo(Arc::new(TlsAcceptor::new(&certificate(), None).unwrap())).await;
    for scheme in ["https", "h2s"] {
        let stream = trusting(CA).connect(&format!("{scheme}://{address}")).await;
        let mut stream = stream.unwrap();
        assert_eq!(echoed(&mut stream, b"ping").await, b"ping");
        // This exceeds every buffer on the path, so the writer has to wait. No byte may be sent
        // twice.
        let much: Vec<u8> = (0..6_000_000_u32).map(|n| (n / 7) as u8).collect();
        let (mut read, writes) = (stream.clone(), much.clone());
        let writing = async move {
            stream.write_all(&writes).await.unwrap();
            stream.shutdown().await.unwrap();
        };
        let reading = async move {
            let mut all = Vec::new();
            read.read_to_end(&mut all).await.unwrap();
            all
        };
        let ((), all) = tokio::join!(writing, reading);
        assert!(all == much, "{} of {}", all.len(), much.len());
    }
}

#[tokio::test]
async fn a_port_may_accept_both_and_counts_plaintext_connections() {
    let count = Arc::new(Cleartext::default());
    let both = TlsAcceptor::new(&certificate(), Some(count.clone())).unwrap();
    let address = echo(Arc::new(both)).await;
    let mut plain = TcpConnector.connect(&address).await.unwrap();
    assert_eq!(echoed(&mut plain, b"ping").await, b"ping");
    assert_eq!(count.open.get(), 1);
    let secure = trusting(CA).connect(&format!("https://{address}")).await;
    assert_eq!(echoed(&mut secure.unwrap(), b"ping").await, b"ping");
    assert_eq!(count.open.get(), 1);
}

#[tokio::test]
async fn a_protocol_mismatch_is_reported() {
    let address = echo(Arc::new(TlsAcceptor::new(&certificate(), None).unwrap())).await;
    let mut plain = TcpConnector.connect(&address).await.unwrap();
    plain.write_all(b"G").await.unwrap();
    let mut received = String::new();
    plain.read_to_string(&mut received).await.unwrap();
    let (head, body) = received.split_once("\r\n\r\n").unwrap();
    assert!(
        head.contains(&format!("Content-Length: {}", body.len())),
        "{received}"
    );
    assert!(body.contains("write https://"), "{received}");

    // An HTTP/2 client receives SETTINGS, then GOAWAY with the error code and the same message.
    let mut plain = TcpConnector.connect(&address).await.unwrap();
    plain
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .await
        .unwrap();
    let mut received = [0; 9 + 9 + 8];
    plain.read_exact(&mut received).await.unwrap();
    let (settings, goaway) = received.split_at(9);
    assert_eq!(settings, [0, 0, 0, 4, 0, 0, 0, 0, 0]);
    let (length, reason) = (usize::from(goaway[2]), goaway[16]);
    assert_eq!((goaway[3], reason), (7, 0xc));
    let mut words = vec![0; length - 8];
    plain.read_exact(&mut words).await.unwrap();
    assert!(words.ends_with(b"write https://"));

    // This client does not trust the test CA.
    let untrusting = trusting(include_str!("../../testdata/other.pem"));
    let refused = untrusting.connect(&format!("https://{address}")).await;
    let why = refused.map(drop).unwrap_err().to_string();
    assert!(why.contains("--ca"), "{why}");
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_for_its_names() {
    let pem = include_str!("../../testdata/alone.pem");
    let alone = Certificate::read(pem, include_str!("../../testdata/alone.key.pem")).unwrap();
    let address = echo(Arc::new(TlsAcceptor::new(&alone, None).unwrap())).await;
    let own = trusting(pem);
    let stream = own.connect(&format!("https://{address}")).await;
    assert_eq!(echoed(&mut stream.unwrap(), b"ping").await, b"ping");

    let below = TcpConnector.connect(&address).await.unwrap();
    let config = own.config(client::Alpn::Http1).unwrap();
    let name = "push.example".try_into().unwrap();
    let why = client::begin(&below, config, name).await.map(drop);
    assert!(why.unwrap_err().to_string().contains("not valid for name"));
    let why = trusting(CA).connect(&format!("https://{address}")).await;
    let why = why.map(drop).unwrap_err().to_string();
    assert!(why.contains("--ca"), "{why}");
}

#[tokio::test]
async fn a_connector_for_any_name_still_verifies_the_authority() {
    let address = echo(Arc::new(TlsAcceptor::new(&certificate(), None).unwrap())).await;
    let secure = async |tls: TlsConnector| {
        let below = TcpConnector.connect(&address).await.unwrap();
        let secured = tls.secure(&below, "db.example", client::Alpn::None).await;
        secured.map(drop).map_err(|why| why.to_string())
    };
    assert_eq!(secure(trusting(CA).for_any_name()).await, Ok(()));
    assert!(
        secure(trusting(CA))
            .await
            .unwrap_err()
            .contains("not valid for name")
    );
    let stranger = trusting(include_str!("../../testdata/alone.pem")).for_any_name();
    assert!(secure(stranger).await.unwrap_err().contains("not trusted"));
}

#[tokio::test]
async fn a_certificate_of_version_1_is_not_blamed_on_its_authority() {
    let pem = include_str!("../../testdata/version-1.pem");
    let chain = super::certificate::certificates(pem).unwrap();
    let old = rustls::sign::CertifiedKey::new(chain, Arc::clone(&certificate().0.key));
    let acceptor = TlsAcceptor::new(&Certificate(Arc::new(old)), None).unwrap();
    let address = echo(Arc::new(acceptor)).await;
    let refused = trusting(pem).connect(&format!("https://{address}")).await;
    let why = refused.map(drop).unwrap_err().to_string();
    assert!(
        why.contains("version 1") && !why.contains("trusted"),
        "{why}"
    );
}

#[tokio::test]
async fn a_certificate_is_replaced_while_connections_live() {
    let secured = Arc::new(TlsAcceptor::new(&certificate(), None).unwrap());
    let address = format!("https://{}", echo(Arc::clone(&secured)).await);
    let mut old = trusting(CA).connect(&address).await.unwrap();
    secured.replace(&other());
    let mut new = trusting(CA).connect(&address).await.unwrap();
    assert_eq!(echoed(&mut old, b"old").await, b"old");
    assert_eq!(echoed(&mut new, b"new").await, b"new");
    assert!(!certificate().is_same(&other()));
}

#[test]
fn an_invalid_certificate_error_says_what_is_missing() {
    let chain = include_str!("../../testdata/node.pem");
    let key = include_str!("../../testdata/node.key.pem");
    let why = |chain, key| {
        Certificate::read(chain, key)
            .map(drop)
            .unwrap_err()
            .to_string()
    };
    assert!(why("", key).contains("no certificate"));
    assert!(why(chain, chain).contains("the key is not in PEM"));
    let others = include_str!("../../testdata/other.key.pem");
    assert!(why(chain, others).contains("does not belong to the certificate"));
}
