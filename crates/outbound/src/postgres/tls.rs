//! Connects `tokio-postgres` to the TLS of `host`, with channel binding (RFC 5929).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use aws_lc_rs::digest::{Algorithm, SHA224, SHA256, SHA384, SHA512, digest};
use fanfare_host::{Alpn, Stream, TlsConnector};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

pub(super) struct Handshake {
    pub(super) tls: TlsConnector,
    pub(super) host: String,
}

impl TlsConnect<Stream> for Handshake {
    type Stream = SecureStream;
    type Error = String;
    type Future = BoxFuture<'static, Result<SecureStream, String>>;

    fn connect(self, stream: Stream) -> Self::Future {
        Box::pin(async move {
            match self.tls.secure(&stream, &self.host, Alpn::None).await {
                Ok((stream, _)) => Ok(SecureStream(stream)),
                Err(why) => Err(why.to_string()),
            }
        })
    }
}

pub(super) struct SecureStream(Stream);

impl TlsStream for SecureStream {
    fn channel_binding(&self) -> ChannelBinding {
        let hash = self.0.socket().peer_certificate().and_then(|certificate| {
            let der = certificate.der();
            Some(digest(signature_hash(der)?, der).as_ref().to_vec())
        });
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// Returns the hash function that binds a certificate: that of its RSA or ECDSA signature, with
/// SHA-256 in place of MD5 and SHA-1.
fn signature_hash(certificate: &[u8]) -> Option<&'static Algorithm> {
    const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01";
    const ECDSA: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03";
    const ECDSA_SHA1: &[u8] = b"\x2a\x86\x48\xce\x3d\x04";
    let (fields, _) = split_der(certificate)?;
    let (_signed, rest) = split_der(fields)?;
    let (algorithm, _) = split_der(rest)?;
    let (oid, parameters) = split_der(algorithm)?;
    match oid.split_last()? {
        (10, RSA) => pss_hash(parameters),
        (14, RSA) | (1, ECDSA) => Some(&SHA224),
        (4 | 5 | 11, RSA) | (2, ECDSA) | (1, ECDSA_SHA1) => Some(&SHA256),
        (12, RSA) | (3, ECDSA) => Some(&SHA384),
        (13, RSA) | (4, ECDSA) => Some(&SHA512),
        _ => None,
    }
}

/// RSA-PSS names its hash function in its first parameter, unless that is SHA-1 (RFC 4055).
fn pss_hash(parameters: &[u8]) -> Option<&'static Algorithm> {
    const SHA2: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02";
    const FIRST_TAG: u8 = 0xa0;
    let (fields, _) = split_der(parameters)?;
    if fields.first() != Some(&FIRST_TAG) {
        return Some(&SHA256);
    }
    let (tagged, _) = split_der(fields)?;
    let (algorithm, _) = split_der(tagged)?;
    let (oid, _) = split_der(algorithm)?;
    match oid.split_last()? {
        (1, SHA2) => Some(&SHA256),
        (2, SHA2) => Some(&SHA384),
        (3, SHA2) => Some(&SHA512),
        (4, SHA2) => Some(&SHA224),
        _ => None,
    }
}

/// Returns the content of the first DER element, and the bytes after it.
fn split_der(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match der {
        [_, short @ 0..=0x7f, rest @ ..] | [_, 0x81, short, rest @ ..] => ([0, *short], rest),
        [_, 0x82, high, low, rest @ ..] => ([*high, *low], rest),
        _ => return None,
    };
    rest.split_at_checked(u16::from_be_bytes(length).into())
}

impl AsyncRead for SecureStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for SecureStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
