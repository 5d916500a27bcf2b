//! The HTTP server below every listener of a node. It accepts connections, enforces limits and
//! timeouts, and passes requests to a tower service. It knows nothing about topics or routes.

mod shortcut;
mod stream_reset;
mod takeover;

pub use shortcut::{NextPoll, PollShortcut};
pub use stream_reset::StreamReset;
pub use takeover::{Handover, ResponseChannel, SocketTakeover, TakeoverHandler};
