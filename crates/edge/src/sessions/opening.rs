//! What a session begins with.

use std::time::Duration;

use fanfare_core::cursor::Cursor;
use fanfare_http::StreamReset;

use crate::auth::Bearer;
use crate::presence::Visits;
use crate::session::attach::{AttachRequest, Attached};

/// See the module.
pub(crate) struct Opening {
    pub(crate) transport: &'static str,
    pub(crate) bearer: Bearer,
    pub(crate) heartbeat: Duration,
    /// False: `hello` has to come first.
    pub(crate) open: bool,
    /// Of a WebSocket's URL: where topics go on that are subscribed later.
    pub(crate) cursor: Option<Cursor>,
    /// Of a session that is the answer to a request.
    pub(crate) cut: Option<StreamReset>,
    /// Topics that have their answers.
    pub(crate) attached: Vec<Attached>,
    /// Topics of a WebSocket's URL: what refuses one of them ends the session.
    pub(crate) requests: Vec<AttachRequest>,
    /// Topics that its request has joined.
    pub(crate) visits: Option<Box<Visits>>,
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
