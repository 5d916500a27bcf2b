//! What a session begins with.

use std::time::Duration;

use fanfare_core::cursor::Cursor;

use crate::auth::Principal;
use crate::presence::Memberships;
use crate::session::attach::{AttachRequest, Attached};

/// See the module.
pub(crate) struct Opening {
    pub(crate) transport: &'static str,
    pub(crate) principal: Principal,
    pub(crate) heartbeat: Duration,
    /// The name under which operators see the session.
    pub(crate) name: Option<String>,
    /// True if the client wants a cursor with every delivery.
    pub(crate) cursors: bool,
    /// True if the client can send commands.
    pub(crate) interactive: bool,
    /// False: `hello` has to come first.
    pub(crate) open: bool,
    /// Of a WebSocket's URL: where topics go on that are subscribed later.
    pub(crate) cursor: Option<Cursor>,
    /// Topics that have their answers.
    pub(crate) attached: Vec<Attached>,
    /// Topics of a WebSocket's URL: what refuses one of them ends the session.
    pub(crate) requests: Vec<AttachRequest>,
    /// Topics that its request has joined.
    pub(crate) memberships: Option<Box<Memberships>>,
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
