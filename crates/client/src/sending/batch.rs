//! Chooses the drafts of the next HTTP request, and reads the response to a batch.

use std::time::Duration;

use fanfare_protocol::json::ack::FullAck;
use fanfare_protocol::json::draft::put_line;
use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::limit::Limits;
use fanfare_types::code::{Code, Outcome};
use fanfare_types::message::{Ack, Draft};
use serde_json::Value;

use crate::draft_queue::{DraftQueue, Due, Sent};
use crate::server_error::{Ending, ServerError, Status};

/// Many proxies accept bodies of up to 1 MB.
const MAX_BYTES: usize = 900_000;
/// The limit after a request was cut. A link that can carry the largest message within the timeout
/// can carry this, too.
const SLOW_LINK_BYTES: usize = 64 << 10;

/// How large a batch may be, as learned from failed requests.
#[derive(Debug)]
pub(crate) struct BatchLimit {
    /// What a proxy's 413 has left of `MAX_BYTES`.
    lasting: usize,
    /// A lower limit after other failures, which holds until the queue is empty.
    temporary: usize,
}

impl Default for BatchLimit {
    fn default() -> Self {
        Self {
            lasting: MAX_BYTES,
            temporary: MAX_BYTES,
        }
    }
}

impl BatchLimit {
    fn bytes(&self) -> usize {
        self.lasting.min(self.temporary)
    }

    /// Lowers the limit after a request was cut, since its upload may have been too slow.
    pub(crate) fn on_cut(&mut self) {
        self.temporary = self.temporary.min(SLOW_LINK_BYTES);
    }

    /// Lowers the limit after a batch of `bytes` was rejected as a whole.
    pub(crate) fn on_rejected(&mut self, bytes: usize, error: &ServerError) {
        match error.status {
            Status::Http(413) => self.lasting = self.bytes().min(bytes) / 2,
            // A proxy may pass on single messages only.
            Status::Http(_) | Status::Close(_) | Status::None => self.temporary = 0,
        }
    }

    /// Lifts the temporary limit.
    pub(crate) fn on_idle(&mut self) {
        self.temporary = MAX_BYTES;
    }
}

/// The drafts of one request.
pub(crate) enum Upload {
    /// A draft that is sent alone needs no encoding.
    Single(Due),
    Batch {
        ids: Vec<u64>,
        body: Vec<u8>,
    },
}

impl Upload {
    /// Takes as many due drafts from the draft queue as fit into one request.
    pub(crate) fn take(
        unacked: &mut DraftQueue,
        limit: &BatchLimit,
        now: Duration,
    ) -> Option<Self> {
        let first = unacked.next_due(now)?;
        if !unacked.has_waiting() || !is_batchable(&first.draft) {
            return Some(Self::Single(first));
        }
        let (mut ids, mut body) = (vec![first.id], Vec::new());
        put_line(&mut body, &first.draft);
        while ids.len() < Limits::default().batch_lines {
            let room = limit.bytes().saturating_sub(body.len());
            let fits = |draft: &Draft| is_batchable(draft) && line_length(draft) <= room;
            let Some(next) = unacked.next_due_if(now, fits) else {
                break;
            };
            ids.push(next.id);
            put_line(&mut body, &next.draft);
        }
        Some(match ids.len() {
            1 => Self::Single(first),
            _ => Self::Batch { ids, body },
        })
    }
}

/// Returns whether the draft has the same guarantees in a batch as it has alone.
fn is_batchable(draft: &Draft) -> bool {
    // A node replaces this type only in a single request, so a retry in a batch would not match.
    const FORM: &str = "application/x-www-form-urlencoded";
    // A node does not keep a line with `ack=none` in order with a refused one, and a draft without a
    // key could not be sent again after its batch has failed as a whole.
    if draft.ack == Ack::None || draft.key.is_none() {
        return false;
    }
    let content = &draft.content;
    let essence = content.meta.content_type.essence();
    content.payload.len() <= Limits::default().payload && !essence.eq_ignore_ascii_case(FORM)
}

/// Estimates the length of a draft's line. At worst, its payload is encoded as base64.
fn line_length(draft: &Draft) -> usize {
    usize::try_from(draft.cost()).map_or(usize::MAX, |cost| cost.div_ceil(3) * 4)
}

/// Returns whether a batch was refused for its size or its route, so that smaller requests may
/// pass.
pub(super) fn is_rejection(error: &ServerError) -> bool {
    (error.may_be_transport_block() && !error.is(Code::Forbidden)) || error.is_url_too_long()
}

/// Returns whether lines of a rejected batch may be stored. A proxy may forward a body until it
/// finds a fault in it, and a node publishes each line as it arrives.
pub(crate) fn may_be_stored(error: &ServerError) -> bool {
    let is_about_head = matches!(error.status, Status::Http(404 | 405 | 414 | 431));
    !is_about_head && error.problem.publish_outcome() == Outcome::Unknown
}

/// Returns the result of each draft. The outcome of a draft without a valid line is unknown.
pub(super) fn read_results(ids: &[u64], body: &[u8]) -> Vec<(u64, Sent)> {
    let missing = Ending::Cut("the response to a batch is incomplete".to_owned());
    let mut results: Vec<_> = ids.iter().map(|id| (*id, Err(missing.clone()))).collect();
    for (index, result) in body.split(|byte| *byte == b'\n').filter_map(read_line) {
        if let Some((_, slot)) = results.get_mut(index) {
            *slot = result;
        }
    }
    results
}

fn read_line(line: &[u8]) -> Option<(usize, Sent)> {
    let line: Value = serde_json::from_slice(line).ok()?;
    let index = usize::try_from(line.get("index")?.as_u64()?).ok()?;
    if let Some(ack) = line.get("ack") {
        let ack = FullAck::read(ack.to_string().as_bytes()).ok()?;
        return Some((index, Ok(ack)));
    }
    let error = line.get("error")?;
    let problem = Problem::read(error.to_string().as_bytes()).ok()?;
    let status = error.get("status").and_then(Value::as_u64);
    let status = status.and_then(|status| u16::try_from(status).ok());
    let error = ServerError::new(problem, status.map_or(Status::None, Status::Http));
    Some((index, Err(error.into())))
}
