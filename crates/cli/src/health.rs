//! `fanfare health`: checks a node's readiness on its admin port. `fanfare cluster init --wait`
//! uses the same check before and after it creates the cluster.

use std::sync::Arc;
use std::time::Duration;

use fanfare_client::{
    Address, AdminError, Code, FixedToken, Machine, OpsResponse, Outcome, Secret, ask_ops,
};
use serde_json::json;

use crate::args::Health;
use crate::failure::Failure;
use crate::port::Port;
use crate::{connection, output, text};

/// Timeout of one request. It is shorter than the timeout of a container health check.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

pub fn run(args: &Health) -> Result<(), Failure> {
    let ops = address(&args.ops)?;
    connection::run(&args.trust, async move |machine| {
        let machine = with_ops_token(machine);
        let path = if args.live { "/healthz" } else { "/readyz" };
        let probe = async || probe(&machine, &ops, path).await;
        let result = match args.wait {
            None => probe().await,
            Some(limit) => retry(&machine, limit, probe).await,
        };
        if args.json {
            let (healthy, text) = match &result {
                Ok(text) => (true, text.clone()),
                Err(failure) => (false, failure.text()),
            };
            output::line(&json!({ "healthy": healthy, "text": text }).to_string())?;
            return result.map(drop);
        }
        output::line(&result?)
    })
}

/// Replaces the credentials of `machine` with the admin port's token, from `FANFARE_OPS_TOKEN`.
pub fn with_ops_token(machine: Machine) -> Machine {
    let token = text::variable("FANFARE_OPS_TOKEN");
    Machine {
        tokens: Arc::new(FixedToken(token.map(|token| Secret::new(token.trim())))),
        ..machine
    }
}

/// Parses the address of an admin port.
pub fn address(ops: &str) -> Result<Address, Failure> {
    Address::read(ops).map_err(|e| Failure::Usage(format!("--ops: {e}")))
}

/// Requests `path` once, and returns the response body if the check passes.
pub async fn probe(machine: &Machine, ops: &Address, path: &str) -> Result<String, Failure> {
    match ask_ops(machine, ops, path, REQUEST_TIMEOUT).await {
        Ok(response) => read(response, ops),
        Err(AdminError::Refused(server_error)) => Err(connection::refused(&server_error)),
        Err(AdminError::Unreachable(why) | AdminError::NoAnswer(why)) => {
            Err(connection::unreachable("--ops", &[ops.url()], &why))
        }
    }
}

fn read(response: OpsResponse, ops: &Address) -> Result<String, Failure> {
    match Port::identify(response.status, &response.text) {
        Some(found @ (Port::Http | Port::Grpc)) => Err(Failure::Unreachable(
            Port::Admin.instead_of(found, &ops.url()),
        )),
        Some(Port::Admin) | None if response.status == 200 => Ok(response.text),
        Some(Port::Admin) | None => {
            Err(refusal(&response.text).unwrap_or(Failure::Unsuccessful(response.text)))
        }
    }
}

/// Parses an error response of the admin port, which has the form `CODE: detail`.
pub fn refusal(text: &str) -> Option<Failure> {
    let (code, detail) = text.split_once(": ")?;
    let code = Code::by_name(code)?.as_str().to_owned();
    let detail = detail.to_owned();
    Some(Failure::Refused { code, detail })
}

/// Converts the error of a request that creates a cluster.
pub fn init_failure(error: AdminError, ops: &str) -> Failure {
    match error {
        AdminError::Refused(error) => {
            refusal(&error.problem.detail).unwrap_or_else(|| connection::refused(&error))
        }
        AdminError::Unreachable(why) => connection::unreachable("--ops", &[ops.to_owned()], &why),
        AdminError::NoAnswer(why) => Failure::Unreachable(format!(
            "{ops} did not respond: {why}\nThe cluster may or may not have been created: check \
             with `fanfare cluster status`"
        )),
    }
}

/// Returns true if retrying cannot succeed.
fn is_final(failure: &Failure) -> bool {
    match failure {
        Failure::Usage(_) | Failure::Interrupted => true,
        Failure::Refused { code, .. } => match Code::by_name(code) {
            Some(code) => connection::is_final(code.advice(Outcome::None)),
            // An unknown code comes from a proxy, which only returns a status.
            None => matches!(code.as_str(), "http_401" | "http_403"),
        },
        Failure::Unsuccessful(_) | Failure::Unreachable(_) => false,
    }
}

/// Retries `attempt` for up to `limit`, then returns the last failure. Permanent failures are
/// returned immediately.
pub async fn retry<T>(
    machine: &Machine,
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let end = machine.clock.now() + limit;
    let mut last = String::new();
    loop {
        let failure = match attempt().await {
            Ok(done) => return Ok(done),
            Err(failure) if is_final(&failure) => return Err(failure),
            Err(failure) => failure,
        };
        if machine.clock.now() >= end {
            return Err(failure);
        }
        let why = failure.text();
        if why != last {
            output::note(&format!("waiting: {why}"));
            last = why;
        }
        machine.clock.sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of attempts and the result when a node sends these responses.
    async fn waited(responses: &[(u16, &str)]) -> (usize, Result<String, Failure>) {
        let ops = Address::read("http://n1:9100").unwrap();
        let (machine, mut tried) = (Machine::real(), 0);
        let done = retry(&machine, Duration::from_secs(60), async || {
            let (status, text) = responses[tried];
            tried += 1;
            let text = text.to_owned();
            read(OpsResponse { status, text }, &ops)
        });
        let done = done.await;
        (tried, done)
    }

    #[tokio::test]
    async fn a_permanent_error_is_not_retried() {
        for refusal in [
            (403, "origin_not_allowed: the name is unknown"),
            (401, "unauthenticated: send `ops.token`"),
        ] {
            let (tried, done) = waited(&[refusal, (200, "ok")]).await;
            let text = done.unwrap_err().text();
            assert_eq!((tried, text), (1, format!("refused: {}", refusal.1)));
        }
        let (tried, done) = waited(&[(503, "not ready: draining"), (200, "ok")]).await;
        assert_eq!((tried, done.unwrap().as_str()), (2, "ok"));
    }
}
