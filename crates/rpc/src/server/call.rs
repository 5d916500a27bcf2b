//! What every public call has: its caller, its id, its deadline, and refusals that carry the id.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::convert::Malformed;
use crate::convert::refusal::status;
use crate::public::{Caller, Gate, Purpose, Remote, Reply};

/// The deadline of a call without one.
const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
/// A later one is cut: the server's is never later than the client's.
const LONGEST_DEADLINE: Duration = Duration::from_secs(30);

/// What a method of a service answers.
pub(super) type Rpc<T> = Result<Response<T>, Status>;

/// Gives the calls of one service their ids, and refuses malformed ones.
pub(super) struct Calls {
    pub(super) request_ids: Arc<dyn Fn() -> String + Send + Sync>,
    pub(super) gate: Gate,
    pub(super) purpose: Purpose,
}

impl Calls {
    /// Who calls, and the message.
    pub(super) fn take<T>(&self, request: Request<T>) -> (Caller, T) {
        let mut shown = request.metadata().get_all("authorization").iter();
        let (header, second) = (shown.next(), shown.next());
        let agent = request.metadata().get("user-agent");
        let caller = Caller {
            agent: agent.and_then(|value| value.to_str().ok()).map(agent_of),
            // What is no text, or one of two, is handed on as a credential that cannot be good.
            authorization: header.map(|value| match (value.to_str(), second) {
                (Ok(text), None) => text.to_owned(),
                (Ok(_) | Err(_), _) => String::new(),
            }),
            remote: request.extensions().get::<Remote>().map(|remote| remote.0),
            request_id: (self.request_ids)(),
        };
        (caller, request.into_inner())
    }

    /// The status of a malformed request. An error of the caller's credential comes first.
    pub(super) fn malformed(&self, bad: Malformed, caller: &Caller) -> Status {
        let denied = (self.gate)(caller, self.purpose).err();
        let refusal = denied.unwrap_or_else(|| bad.into());
        let refusal = match self.purpose {
            Purpose::Publish => refusal.as_publish(),
            Purpose::Read | Purpose::Administer => refusal,
        };
        status(&refusal, &caller.request_id)
    }

    /// What a service tells that is `asked` what was `read` of a request.
    pub(super) async fn ask<Raw, Wanted, Told>(
        &self,
        request: Request<Raw>,
        read: impl FnOnce(Raw) -> Result<Wanted, Malformed>,
        asked: impl FnOnce(Caller, Wanted) -> Reply<Told>,
    ) -> Result<Told, Status> {
        let (caller, raw) = self.take(request);
        let id = caller.request_id.clone();
        let wanted = read(raw).map_err(|bad| self.malformed(bad, &caller))?;
        asked(caller, wanted).await.map_err(refused(&id))
    }

    /// The same as the whole answer.
    pub(super) async fn answer<Raw, Wanted, Told, Answer: From<Told>>(
        &self,
        request: Request<Raw>,
        read: impl FnOnce(Raw) -> Result<Wanted, Malformed>,
        asked: impl FnOnce(Caller, Wanted) -> Reply<Told>,
    ) -> Rpc<Answer> {
        let told = self.ask(request, read, asked).await?;
        Ok(Response::new(told.into()))
    }
}

/// The first bytes of what a program says of itself, for logs.
fn agent_of(text: &str) -> String {
    text.chars().take(80).collect()
}

/// What is left of the caller's deadline.
pub(super) fn deadline(metadata: &MetadataMap) -> Duration {
    let asked = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(parse_timeout);
    asked.unwrap_or(DEFAULT_DEADLINE).min(LONGEST_DEADLINE)
}

/// `grpc-timeout`: at most eight digits and a unit.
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

/// A refusal's status, with the call's id.
pub(super) fn refused(id: &str) -> impl Fn(Refusal) -> Status {
    move |refusal| status(&refusal, id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_credentials_none_is_taken() {
        let calls = Calls {
            request_ids: Arc::new(String::new),
            gate: Arc::new(|_, _| Ok(())),
            purpose: Purpose::Read,
        };
        let shown = |values: &[&str]| {
            let mut request = Request::new(());
            for value in values {
                let value = value.parse().unwrap();
                request.metadata_mut().append("authorization", value);
            }
            calls.take(request).0.authorization
        };
        assert_eq!(shown(&[]), None);
        assert_eq!(shown(&["Bearer a"]).as_deref(), Some("Bearer a"));
        assert_eq!(shown(&["Basic a", "Bearer b"]).as_deref(), Some(""));
    }

    #[test]
    fn deadlines_are_the_clients_or_five_seconds_and_never_above_thirty() {
        let of = |raw: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", raw.parse().unwrap());
            deadline(&metadata)
        };
        assert_eq!(deadline(&MetadataMap::new()), Duration::from_secs(5));
        assert_eq!(of("1500m"), Duration::from_millis(1500));
        assert_eq!(of("2S"), Duration::from_secs(2));
        assert_eq!(of("99999999H"), Duration::from_secs(30));
        for bad in ["S", "5", "-5S", "123456789S", "5s"] {
            assert_eq!(of(bad), Duration::from_secs(5), "{bad}");
        }
    }
}
