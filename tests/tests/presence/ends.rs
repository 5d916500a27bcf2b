//! Connections that close, and connections that go silent (C30, C31). To show that a member is not
//! reported as leaving, the tests close a second member's connection later: once that member is
//! gone, the first would be too.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_host::Stream;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::http;
use fanfare_tests::wire::machine;
use serde_json::json;
use socket2::{SockFilter, SockRef};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::BUSY;
use super::people::{Follower, Person, Seen, TOPIC};
use crate::support::TIMEOUT;

/// An SSE stream that has joined.
async fn sse(edge: &str, name: &str) -> Result<Stream> {
    sse_over(machine::connect(edge).await?, edge, name).await
}

async fn sse_over<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: S,
    edge: &str,
    name: &str,
) -> Result<S> {
    let request = format!(
        "GET /v1/sse?topic=news&join={TOPIC}&member={name} HTTP/1.1\r\nHost: {edge}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains("$subscribed") {
        ensure!(
            stream.read_buf(&mut read).await? > 0,
            "the stream has ended"
        );
    }
    Ok(stream)
}

#[test]
fn closing_one_of_two_tabs_or_reloading_causes_no_event() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let edge = |at: usize| [cluster.node(at).edge.clone()];
        let follower = Follower::start(&edge(2)).await?;
        let (tab, _other_tab) = (
            Person::join(&edge(0), "anna").await?,
            Person::join(&edge(1), "anna").await?,
        );
        let page = sse(&cluster.node(0).edge, "ben").await?;
        let witness = Person::join(&edge(0), "witness").await?;
        follower.until_count(3).await?;

        drop((tab, page));
        let _reloaded = sse(&cluster.node(1).edge, "ben").await?;
        drop(witness);
        let seen = follower.until_count(2).await?;
        ensure!(
            seen.updates == [json!({"count": 2, "guests": 0, "left": ["witness"]})],
            "{seen:?}"
        );
        Ok(())
    })
}

/// Proxies one connection. Once the sender is dropped, it discards everything from the node.
async fn relay(
    to: String,
) -> Result<(
    SocketAddr,
    oneshot::Sender<()>,
    AbortOnDropHandle<Result<()>>,
)> {
    let listener = machine::listen().await?;
    let (address, (passes, swallows)) = (listener.local_addr()?, oneshot::channel());
    let relay = tokio::spawn(async move {
        let (mut near, mut far) = (listener.accept().await?.0, machine::connect(&to).await?);
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
            _ = swallows => {}
        }
        tokio::io::copy(&mut far, &mut tokio::io::sink()).await?;
        std::future::pending().await
    });
    Ok((address, passes, AbortOnDropHandle::new(relay)))
}

#[test]
fn a_silent_member_is_removed_in_time_and_one_that_polls_once_a_minute_stays() -> Result<()> {
    Cluster::run_real(1, async |cluster| {
        let edge = cluster.node(0).edge.clone();
        let follower = Follower::start(std::slice::from_ref(&edge)).await?;
        let (address, passes, _relay) = relay(edge.clone()).await?;
        let _swallowed = Person::join(&[address.to_string()], "websocket").await?;
        let deaf = sse_over(TcpStream::connect(&edge).await?, &edge, "sse").await?;
        let poll =
            async |query: &str| http::get(&edge, &format!("/v1/poll?join={TOPIC}&{query}")).await;
        let mut minute = tokio::time::interval(Duration::from_secs(60));
        let polls = async {
            loop {
                minute.tick().await;
                ensure!(poll("member=poller").await?.status == 200);
            }
        };
        let story = async {
            poll("member=once&stay=30").await?;
            follower.until_count(4).await?;
            drop(passes);
            // A one-instruction filter, "keep 0 bytes", so that this socket does not even ack
            // packets.
            SockRef::from(&deaf).attach_filter(&[SockFilter::new(0x06, 0, 0, 0)])?;
            let silent = Instant::now();
            let is_alone = |seen: &Seen| seen.count() == Some(1);
            let seen = follower
                .until("the silent member to be removed", TIMEOUT * 2, is_alone)
                .await?;
            ensure!(
                seen.gone() == ["once", "websocket", "sse"] && seen.came.is_empty(),
                "{seen:?}"
            );
            for ((name, at), promised) in seen.went.iter().zip([30, 60, 105]) {
                let after = at.checked_duration_since(silent).context("before")?;
                eprintln!("{name} was gone after {after:.1?}");
                ensure!(
                    after < Duration::from_secs(promised) + BUSY,
                    "{name}: {after:?}"
                );
            }
            Ok(())
        };
        tokio::select! {
            failed = polls => failed,
            done = story => done,
        }
    })
}
