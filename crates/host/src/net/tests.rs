use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

#[tokio::test]
async fn a_shared_socket_writes_while_its_owner_reads() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let (client, server) = tokio::join!(TcpConnector.connect(&address), listener.accept());
    let (mut client, (mut server, _)) = (client?, server?);

    let writer = server.socket().clone();
    client.write_all(b"ping").await?;
    let mut read = [0; 4];
    server.read_exact(&mut read).await?;
    assert_eq!(&read, b"ping");
    assert_eq!(writer.try_write(b"pong")?, 4);
    client.read_exact(&mut read).await?;
    assert_eq!(&read, b"pong");

    client.shutdown().await?;
    assert_eq!(server.read(&mut read).await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_first_read_that_is_early_or_partial_loses_nothing() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    for is_early in [true, false] {
        let mut client = TcpConnector.connect(&address).await?;
        if !is_early {
            client.write_all(b"ping").await?;
        }
        let (mut server, _) = listener.accept().await?;
        let mut read = [0; 4];
        if is_early {
            let nothing = server.socket().try_read(&mut read).unwrap_err();
            assert_eq!(nothing.kind(), io::ErrorKind::WouldBlock);
            client.write_all(b"ping").await?;
        }
        server.read_exact(&mut read[..1]).await?;
        server.read_exact(&mut read[1..]).await?;
        assert_eq!(&read, b"ping");
    }
    Ok(())
}

/// A listener that detects TLS reads one byte, and then the rest without waiting.
#[tokio::test]
async fn a_request_that_has_arrived_can_be_read_in_parts() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut client = TcpConnector
        .connect(&listener.local_addr()?.to_string())
        .await?;
    client.write_all(b"ping").await?;
    let (mut server, _) = listener.accept().await?;
    let mut read = [0; 8];
    server.read_exact(&mut read[..1]).await?;
    assert_eq!(server.socket().try_read(&mut read[1..])?, 3);
    Ok(())
}

/// When a node restarts, all its clients connect before it accepts the first one.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_burst_of_connections_fits_in_the_backlog() -> io::Result<()> {
    #[expect(clippy::disallowed_methods, reason = "what this machine allows")]
    let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn")?;
    let crowd = allowed
        .trim()
        .parse()
        .map_or(0, |max_bytes: usize| max_bytes.min(400));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let all = (0..crowd).map(|_| TcpConnector.connect(&address));
    let all = futures_util::future::try_join_all(all);
    // A client that finds the queue full is not refused. It gets no response, so it would time
    // out here.
    let connected = tokio::time::timeout(std::time::Duration::from_secs(30), all).await;
    assert_eq!(connected.expect("room for all of them")?.len(), crowd);
    Ok(())
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_inherits_the_options_of_its_listener() -> io::Result<()> {
    let time = std::time::Duration::from_secs(70);
    let listener = TcpListener::bind("127.0.0.1:0")
        .await?
        .with_user_timeout(time)?;
    let address = listener.local_addr()?;
    let client = tokio::net::TcpSocket::new_v4()?.connect(address);
    let (_client, accepted) = tokio::join!(client, listener.0.accept());
    let (accepted, _) = accepted?;
    let own = socket2::SockRef::from(&accepted).tcp_user_timeout()?;
    assert_eq!(own, Some(time));
    assert!(accepted.nodelay()?);
    Ok(())
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn data_that_a_slow_peer_has_not_read_stays_with_the_writer() -> io::Result<()> {
    const KIB: usize = 1 << 10;
    // The send buffer is large, and the peer reads nothing.
    let listener = TcpListener::bind("127.0.0.1:0").await?.unsent(64 << 10)?;
    socket2::SockRef::from(&listener.0).set_send_buffer_size(4 << 20)?;
    let address = listener.local_addr()?;
    let client = tokio::net::TcpSocket::new_v4()?;
    client.set_recv_buffer_size(16 << 10)?;
    let (client, server) = tokio::join!(client.connect(address), listener.accept());
    let (_client, (server, _)) = (client?, server?);
    let (piece, mut taken) = (vec![0; KIB], 0);
    loop {
        match server.try_write(&piece) {
            Ok(count) => taken += count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    assert!(taken < 192 * KIB, "{taken} B were accepted");
    Ok(())
}
