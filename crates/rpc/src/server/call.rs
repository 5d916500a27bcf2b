//! What all public calls share: the caller, the request ID, the deadline, and errors that carry the
//! ID.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::convert::Malformed;
use crate::convert::refusal::status;
use crate::public::{Caller, Gate, Purpose, Remote};

/// The timeout of a call that has no deadline.
const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
/// The maximum timeout. Longer ones are shortened, so the server's deadline is never later than the
/// client's.
const MAX_DEADLINE: Duration = Duration::from_secs(30);
const TIMEOUT: &str = "grpc-timeout";

/// The result of a gRPC method.
pub(crate) type Rpc<T> = Result<Response<T>, Status>;

/// Assigns request IDs to the calls of one service, and rejects malformed calls.
pub(crate) struct CallContext {
    pub(crate) request_ids: Arc<dyn Fn() -> String + Send + Sync>,
    pub(crate) gate: Gate,
    pub(crate) purpose: Purpose,
}

/// The gRPC service for an implementation `S` of one of the public traits.
pub(crate) struct Handler<S: ?Sized> {
    pub(crate) service: Arc<S>,
    pub(crate) calls: CallContext,
}

impl CallContext {
    pub(crate) fn serve<S: ?Sized>(self, service: Arc<S>) -> Handler<S> {
        let calls = self;
        Handler { service, calls }
    }

    /// Returns the context for a call of an admin service that a grant for the topic allows too.
    /// Such a caller must learn what is malformed, and not that it lacks `admin`.
    pub(crate) fn without_admin(&self) -> Self {
        Self {
            request_ids: Arc::clone(&self.request_ids),
            gate: Arc::clone(&self.gate),
            purpose: Purpose::Read,
        }
    }

    /// Splits a request into its caller and its message.
    pub(crate) fn take<T>(&self, request: Request<T>) -> (Caller, T) {
        let mut credentials = request.metadata().get_all("authorization").iter();
        let (header, second) = (credentials.next(), credentials.next());
        let agent = request.metadata().get("user-agent");
        let caller = Caller {
            agent: agent
                .and_then(|value| value.to_str().ok())
                .map(truncate_agent),
            // A value that is not text, or a repeated header, becomes a credential that always
            // fails.
            authorization: header.map(|value| match (value.to_str(), second) {
                (Ok(text), None) => text.to_owned(),
                (Ok(_) | Err(_), _) => String::new(),
            }),
            remote: request.extensions().get::<Remote>().map(|remote| remote.0),
            request_id: (self.request_ids)(),
        };
        (caller, request.into_inner())
    }

    /// Returns the status for a malformed request. A credential error takes precedence.
    fn malformed(&self, bad: Malformed, caller: &Caller) -> Status {
        let denied = (self.gate)(caller, self.purpose).err();
        let refusal = denied.unwrap_or_else(|| bad.into());
        let refusal = match self.purpose {
            Purpose::Publish => refusal.as_publish(),
            Purpose::Read | Purpose::Administer => refusal,
        };
        status(&refusal, &caller.request_id)
    }

    /// Decodes a request with `read`, passes it to the handler, and converts any error to a status.
    pub(crate) async fn decode_and_handle<Raw, Decoded, Output, Handled>(
        &self,
        request: Request<Raw>,
        read: impl FnOnce(Raw) -> Result<Decoded, Malformed>,
        handler: impl FnOnce(Caller, Decoded) -> Handled,
    ) -> Result<Output, Status>
    where
        Handled: Future<Output = Result<Output, Refusal>>,
    {
        let (caller, raw) = self.take(request);
        let id = caller.request_id.clone();
        let decoded = read(raw).map_err(|bad| self.malformed(bad, &caller))?;
        handler(caller, decoded).await.map_err(refused(&id))
    }

    /// Like [`Self::decode_and_handle`], but also converts the result to a gRPC response.
    pub(crate) async fn respond<Raw, Decoded, Output, Handled, Encoded: From<Output>>(
        &self,
        request: Request<Raw>,
        read: impl FnOnce(Raw) -> Result<Decoded, Malformed>,
        handler: impl FnOnce(Caller, Decoded) -> Handled,
    ) -> Rpc<Encoded>
    where
        Handled: Future<Output = Result<Output, Refusal>>,
    {
        let output = self.decode_and_handle(request, read, handler).await?;
        Ok(Response::new(output.into()))
    }
}

/// Truncates a user agent for logging.
fn truncate_agent(text: &str) -> String {
    text.chars().take(80).collect()
}

/// Returns the time remaining until the caller's deadline.
pub(crate) fn deadline(metadata: &MetadataMap) -> Duration {
    let requested = metadata
        .get(TIMEOUT)
        .and_then(|value| value.to_str().ok())
        .and_then(parse_timeout);
    requested.unwrap_or(DEFAULT_DEADLINE).min(MAX_DEADLINE)
}

/// Returns the timeout of a call, if the caller has set one.
pub fn timeout_of(headers: &http::HeaderMap) -> Option<Duration> {
    parse_timeout(headers.get(TIMEOUT)?.to_str().ok()?)
}

/// Subtracts the time that a call has waited from its timeout.
pub fn shorten_timeout(headers: &mut http::HeaderMap, waited: Duration) {
    let Some(timeout) = timeout_of(headers) else {
        return;
    };
    let mut shortened = Request::new(());
    shortened.set_timeout(timeout.saturating_sub(waited));
    headers.extend(shortened.into_parts().0.into_headers());
}

/// Parses `grpc-timeout`, which is up to eight digits followed by a unit.
fn parse_timeout(raw: &str) -> Option<Duration> {
    let (digits, unit) = raw.split_at_checked(raw.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let value: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(value * 3_600)),
        "M" => Some(Duration::from_secs(value * 60)),
        "S" => Some(Duration::from_secs(value)),
        "m" => Some(Duration::from_millis(value)),
        "u" => Some(Duration::from_micros(value)),
        "n" => Some(Duration::from_nanos(value)),
        _ => None,
    }
}

/// Returns a function that converts a refusal to a status with the request ID.
pub(crate) fn refused(id: &str) -> impl Fn(Refusal) -> Status {
    move |refusal| status(&refusal, id)
}

#[cfg(test)]
mod tests;
