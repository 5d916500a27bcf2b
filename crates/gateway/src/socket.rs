//! WebSocket connections, for every protocol that uses them.
//!
//! This module handles the handshake, framing, size and rate limits, back-pressure and closing. A
//! [`Protocol`] decodes the messages, and its [`SocketWire`] encodes the output.

mod connection;
mod endpoint;
mod filter;
mod frames;
pub(crate) mod handshake;
pub(crate) mod pace;
mod protocol;
mod reader;
mod work;

pub(crate) use connection::{Connection, run};
pub(crate) use endpoint::Endpoint;
pub(crate) use fanfare_protocol::ws::{put_close, put_text_with as put_text};
pub(crate) use frames::{Frames, SocketWire, put_binary};
pub(crate) use protocol::{Closed, Incoming, Link, Protocol};
pub(crate) use reader::MessageLimits;
