//! How many streams a gRPC connection may carry through nginx.

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{nginx, with_cluster};

/// The preface of HTTP/2 and empty SETTINGS.
const HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

#[test]
fn a_grpc_connection_may_carry_thousands_of_streams() -> Result<()> {
    with_cluster("nginx", 1, async |cluster| {
        let (nginx, _) = nginx::start(&cluster.endpoints(), |shipped| shipped).await?;
        let mut grpc = TcpStream::connect(&nginx.endpoint.grpc).await?;
        grpc.write_all(HELLO).await?;
        let mut head = [0; 9];
        grpc.read_exact(&mut head).await?;
        ensure!(head[3] == 4, "no SETTINGS: {head:?}");
        let mut rows = vec![0; usize::from(head[2])];
        grpc.read_exact(&mut rows).await?;
        let max_streams = rows.chunks(6).find(|row| row[..2] == [0, 3]);
        let max_streams = u32::from_be_bytes(max_streams.context("no limit")?[2..].try_into()?);
        ensure!(max_streams >= 4_096, "{max_streams} streams");
        Ok(())
    })
}
