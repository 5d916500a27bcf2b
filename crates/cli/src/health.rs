//! `fanfare health`: whether a node is ready, by its operator's endpoint. Also what `cluster init --wait`
//! asks before and after it makes the cluster.

use std::sync::Arc;
use std::time::Duration;

use fanfare_client::{
    Address, AdminError, Advice, Code, FixedToken, Machine, OpsResponse, Outcome, Secret, ask_ops,
};
use serde_json::json;

use crate::args::Health;
use crate::failure::Failure;
use crate::port::Port;
use crate::{output, reach};

/// How long one answer may take: less than a container's health check waits.
const ANSWER: Duration = Duration::from_secs(3);
/// Between two looks.
const LOOK: Duration = Duration::from_millis(250);

pub fn run(args: &Health) -> Result<(), Failure> {
    let ops = address(&args.ops)?;
    reach::run(&args.trust, async move |machine| {
        let machine = operator(machine);
        let path = if args.live { "/healthz" } else { "/readyz" };
        let look = async || look(&machine, &ops, path).await;
        let said = match args.wait {
            None => look().await,
            Some(limit) => again(&machine, limit, look).await,
        };
        if args.json {
            let (healthy, text) = match &said {
                Ok(text) => (true, text.clone()),
                Err(failure) => (false, failure.text()),
            };
            output::line(&json!({ "healthy": healthy, "text": text }).to_string())?;
            return said.map(drop);
        }
        output::line(&said?)
    })
}

/// The same machine with what an operator's listener may ask for.
#[expect(
    clippy::disallowed_methods,
    reason = "a flag would show the token to everybody on the machine"
)]
pub fn operator(machine: Machine) -> Machine {
    let token = std::env::var("FANFARE_OPS_TOKEN").unwrap_or_default();
    let token = Some(token.trim().to_owned()).filter(|token| !token.is_empty());
    Machine {
        tokens: Arc::new(FixedToken(token.map(Secret::new))),
        ..machine
    }
}

/// The address of an operator's endpoint.
pub fn address(ops: &str) -> Result<Address, Failure> {
    Address::read(ops).map_err(|e| Failure::Usage(format!("--ops: {e}")))
}

/// Asks once; what the node says if it says yes.
pub async fn look(machine: &Machine, ops: &Address, path: &str) -> Result<String, Failure> {
    match ask_ops(machine, ops, path, ANSWER).await {
        Ok(answer) => read(answer, ops),
        Err(AdminError::Refused(told)) => Err(reach::refused(&told)),
        Err(AdminError::Unreachable(why) | AdminError::NoAnswer(why)) => {
            Err(reach::unreachable("--ops", &[ops.url()], &why))
        }
    }
}

fn read(answer: OpsResponse, ops: &Address) -> Result<String, Failure> {
    match Port::of(answer.status, &answer.text) {
        Some(found @ (Port::Http | Port::Grpc)) => Err(Failure::Unreachable(
            Port::Admin.instead_of(found, &ops.url()),
        )),
        Some(Port::Admin) | None if answer.status == 200 => Ok(answer.text),
        Some(Port::Admin) | None => Err(refusal(&answer.text).unwrap_or(Failure::No(answer.text))),
    }
}

/// A refusal of the admin port, which is the line `CODE: why`.
pub fn refusal(text: &str) -> Option<Failure> {
    let (code, detail) = text.split_once(": ")?;
    let code = Code::by_name(code)?.as_str().to_owned();
    let detail = detail.to_owned();
    Some(Failure::Refused { code, detail })
}

/// True if the same attempt cannot succeed later.
fn is_final(failure: &Failure) -> bool {
    match failure {
        Failure::Usage(_) | Failure::Interrupted => true,
        Failure::Refused { code, .. } => match Code::by_name(code) {
            Some(code) => {
                let advice = code.advice(Outcome::None);
                matches!(advice, Advice::GiveUp | Advice::Reauthenticate)
            }
            // Of a proxy, which says no more.
            None => matches!(code.as_str(), "http_401" | "http_403"),
        },
        Failure::No(_) | Failure::Unreachable(_) => false,
    }
}

/// Tries until it is done, for at most `limit`; then the last failure. What waiting cannot mend is not tried again.
pub async fn again<T>(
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
        machine.clock.sleep(LOOK).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often it is tried if a node gives these answers, and what it comes to.
    async fn waited(answers: &[(u16, &str)]) -> (usize, Result<String, Failure>) {
        let ops = Address::read("http://n1:9100").unwrap();
        let (machine, mut tried) = (Machine::real(), 0);
        let done = again(&machine, Duration::from_secs(60), async || {
            let (status, text) = answers[tried];
            tried += 1;
            let text = text.to_owned();
            read(OpsResponse { status, text }, &ops)
        });
        let done = done.await;
        (tried, done)
    }

    #[tokio::test]
    async fn a_refusal_that_waiting_cannot_mend_ends_it_at_once() {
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
