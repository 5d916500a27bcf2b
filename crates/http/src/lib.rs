//! The HTTP server below every listener of a node. It accepts connections, enforces limits and
//! timeouts, and passes requests to a tower service. It knows nothing about topics or routes.
//!
//! [`accept()`] is the entry point. A client connection starts on the HTTP/1.1 fast path (`http1`)
//! and moves to hyper (`hyper_server`) at the first request that the fast path declines. On the
//! fast path, a service can take over the socket ([`SocketTakeover`]) or handle a repeated poll
//! without routing it again ([`PollShortcut`]).

mod accept;
mod close;
mod connection;
mod connection_limit;
mod context;
#[cfg(any(test, fuzzing))]
mod differential;
mod drain;
#[cfg(any(test, fuzzing))]
mod fake_service;
mod header_timeout;
mod http1;
mod http2;
mod hyper_server;
mod limits;
mod preface;
mod service;
mod shortcut;
mod stream_reset;
mod stream_timeout;
mod takeover;
#[cfg(test)]
mod testing;
mod write_timeout;

pub use accept::accept;
pub use connection_limit::{ConnectionLimit, ConnectionMetrics};
pub use context::ListenerContext;
#[cfg(any(test, fuzzing))]
pub use differential::compare_with_hyper;
pub use limits::{ClientLimits, Limits};
pub use service::HttpService;
pub use shortcut::{NextPoll, PollShortcut};
pub use stream_reset::StreamReset;
pub use takeover::{Handover, SocketTakeover, TakeoverHandler};
