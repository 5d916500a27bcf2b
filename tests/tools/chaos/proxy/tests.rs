//! A proxy between a caller and a callee in this process.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use ::bytes::{BufMut as _, Bytes, BytesMut};
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait;
use fanfare_workload::grpc::peer_pb as pb;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const HERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const TIMEOUT: Duration = Duration::from_secs(20);

/// Starts an echo server.
async fn echo() -> Result<SocketAddr> {
    let listener = TcpListener::bind(HERE).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut from, mut to) = stream.split();
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    Ok(address)
}

#[tokio::test(start_paused = true)]
async fn delayed_data_arrives_intact_and_in_order() -> Result<()> {
    let (least, jitter) = (Duration::from_millis(100), Duration::from_millis(50));
    let proxy = Proxy::open(HERE, echo().await?, ProxyFault::Delay { least, jitter }).await?;
    let mut stream = TcpStream::connect(proxy.address()).await?;
    let began = tokio::time::Instant::now();
    for piece in ["what ", "is ", "late"] {
        stream.write_all(piece.as_bytes()).await?;
    }
    stream.shutdown().await?;
    let mut received = String::new();
    stream.read_to_string(&mut received).await?;
    assert_eq!(received, "what is late");
    assert!(
        began.elapsed() >= least * 2,
        "there and back, {:?}",
        began.elapsed()
    );
    assert!(proxy.met() >= 2);
    Ok(())
}

#[tokio::test]
async fn only_one_end_of_a_half_closed_connection_is_notified() -> Result<()> {
    let proxy = Proxy::open(HERE, echo().await?, ProxyFault::HalfClose).await?;
    // The proxy picks the end at random, so open enough connections that some close on this side.
    let mut streams = Vec::new();
    for _ in 0..16 {
        streams.push(TcpStream::connect(proxy.address()).await?);
    }
    wait::until("all to be half closed", TIMEOUT, || async {
        ensure!(proxy.met() == 16, "{}", proxy.met());
        Ok(())
    })
    .await?;
    let mut reported = 0;
    for stream in &streams {
        let mut byte = [0];
        reported += usize::from(matches!(stream.try_read(&mut byte), Ok(0)));
    }
    assert!((1..16).contains(&reported), "{reported} of 16");
    Ok(())
}

/// Starts a server that responds to each call with its request body.
async fn callee() -> Result<SocketAddr> {
    let response = |request: Request<Incoming>| async move {
        let body = request.into_body().collect().await;
        let body = body.map(|whole| whole.to_bytes()).unwrap_or_default();
        Ok::<_, Infallible>(Response::new(Full::new(body)))
    };
    let listener = TcpListener::bind(HERE).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let served = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service_fn(response));
            tokio::spawn(served);
        }
    });
    Ok(address)
}

/// Makes a call through a proxy and reads the response.
async fn call(at: SocketAddr, name: &str, message: &impl Message) -> Result<Bytes> {
    let stream = TcpStream::connect(at).await?;
    let (mut to, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let uri = format!("http://node/fanfare.peer.v1.Raft/{name}");
    let body = Full::new(framed(message));
    let response = to.send_request(Request::post(uri).body(body)?).await?;
    Ok(response.into_body().collect().await?.to_bytes())
}

fn framed(message: &impl Message) -> Bytes {
    let mut framed = BytesMut::new();
    framed.put_u8(0);
    framed.put_u32(u32::try_from(message.encoded_len()).unwrap());
    message.encode(&mut framed).unwrap();
    framed.freeze()
}

fn of(shard: Option<u32>) -> pb::RaftCall {
    let (from, to, kind) = (1, 2, 1);
    let route = pb::RaftRoute {
        shard,
        from,
        to,
        kind,
    };
    pb::RaftCall {
        route: Some(route),
        body: Bytes::from_static(b"entries"),
    }
}

#[tokio::test]
async fn only_calls_of_the_metadata_group_are_lost() -> Result<()> {
    let manner = ProxyFault::Calls(Rule::WithoutMetadata);
    let proxy = Proxy::open(HERE, callee().await?, manner).await?;
    let at = proxy.address();
    assert_eq!(call(at, "Call", &of(Some(3))).await?, framed(&of(Some(3))));
    assert_eq!(proxy.met(), 0);
    let lost = call(at, "Call", &of(None)).await;
    assert!(lost.is_err(), "{lost:?}");
    assert_eq!(proxy.met(), 1);
    let beats = |groups: &[Option<u32>]| pb::RaftCalls {
        calls: (1..)
            .zip(groups)
            .map(|(number, group)| pb::raft_calls::Numbered {
                number,
                call: Some(of(*group)),
            })
            .collect(),
    };
    let response = call(at, "Heartbeats", &beats(&[Some(0), None, Some(1)])).await?;
    let left = pb::RaftCalls::decode(response.slice(5..))?;
    let shards = left.calls.iter().map(|beat| {
        let call = beat.call.as_ref().context("no call")?;
        Ok(call.route.context("no route")?.shard)
    });
    let shards: Vec<_> = shards.collect::<Result<_>>()?;
    assert_eq!(shards, [Some(0), Some(1)]);
    assert_eq!(proxy.met(), 2);
    Ok(())
}

#[tokio::test]
async fn a_call_without_a_response_stays_open() -> Result<()> {
    let manner = ProxyFault::Calls(Rule::Unanswered);
    let proxy = Proxy::open(HERE, callee().await?, manner).await?;
    let at = proxy.address();
    let message = of(Some(3));
    let mut request = std::pin::pin!(call(at, "Call", &message));
    let carried_out = wait::until("the response to be lost", TIMEOUT, || async {
        ensure!(proxy.met() == 1, "{}", proxy.met());
        Ok(())
    });
    tokio::select! {
        response = &mut request => anyhow::bail!("{response:?}"),
        done = carried_out => done?,
    }
    drop(proxy);
    assert!(request.await.is_err(), "the connection ends with its proxy");
    Ok(())
}
