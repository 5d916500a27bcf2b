//! The simulated network behaves like TCP where tests rely on it.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Machine, Network, PausedClock};
use crate::{Clock as _, Connector as _, Stream};

const LATENCY: Duration = Duration::from_millis(5);
const ADDRESS: &str = "127.0.0.1:80";

fn address() -> SocketAddr {
    ADDRESS.parse().unwrap()
}

async fn connected(client: &Machine, server: &Machine) -> (Stream, Stream) {
    let listener = server.listen(address()).unwrap();
    let near = client.connect(ADDRESS).await.unwrap();
    (near, listener.accept().await.unwrap().0)
}

#[tokio::test(start_paused = true)]
async fn bytes_arrive_after_the_latency_and_before_the_end_of_the_stream() {
    let network = Network::new(LATENCY);
    let (mut near, mut far) = connected(&network.machine(), &network.machine()).await;
    let clock = PausedClock::starting_at(1_000);
    near.write_all(b"one").await.unwrap();
    near.write_all(b" two").await.unwrap();
    drop(near);
    let mut text = String::new();
    far.read_to_string(&mut text).await.unwrap();
    assert_eq!((text.as_str(), clock.wall_ms()), ("one two", 1_005));
}

#[tokio::test(start_paused = true)]
async fn a_writer_waits_for_a_reader_that_is_a_buffer_behind() {
    let network = Network::new(LATENCY);
    let client = network.machine().with_buffer(4);
    let (mut near, far) = connected(&client, &network.machine()).await;
    assert_eq!(far.try_write(b"abcdef").unwrap(), 4);
    assert_eq!(
        far.try_write(b"ef").unwrap_err().kind(),
        ErrorKind::WouldBlock
    );
    near.read_exact(&mut [0; 1]).await.unwrap();
    assert_eq!(far.try_write(b"ef").unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_closes_connections_and_leaves_the_address_to_the_next_machine() {
    let network = Network::new(LATENCY);
    let (client, old) = (network.machine(), network.machine());
    let (mut near, far) = connected(&client, &old).await;
    let old_listener = old.listen(address()).unwrap();
    assert!(client.listen(address()).is_err());

    old.power_off();
    assert_eq!(near.read(&mut [0]).await.unwrap(), 0);
    assert!(far.try_write(b"late").is_err());
    assert!(client.connect(ADDRESS).await.is_err());

    let _listener = network.machine().listen(address()).unwrap();
    drop(old_listener);
    assert!(client.connect(ADDRESS).await.is_ok());
    assert!(old.connect(ADDRESS).await.is_err());
}
