//! How commands reach nodes: addresses from the flags, a small runtime that Ctrl-C ends, and what
//! people are told if no node answers or one refuses.

use std::sync::{Arc, Once};
use std::time::Duration;

use fanfare_client::{
    Address, Admin, AdminError, Advice, Clock, Code, Endpoints, Error, FixedToken, Machine,
    ServerError, Status, Tokens, ask_ops,
};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::Builder;

use crate::args::{Reach, Token, Trust};
use crate::failure::Failure;
use crate::port::Port;
use crate::token_file::{TokenFile, secret};
use crate::{ask, output, runtime, text};

/// Reads the addresses of edges and gRPC endpoints.
pub fn endpoints(reach: &Reach) -> Result<Endpoints, Failure> {
    Endpoints::read(&reach.url, &reach.grpc).map_err(|e| Failure::Usage(e.to_string()))
}

/// How long a node has to itself before the next one is asked for a sign of life, too.
const NEXT: Duration = Duration::from_millis(300);
/// How long any of them is waited for.
const NOBODY: Duration = Duration::from_secs(3);

/// The same nodes, beginning with the first that gives a sign of life: one that hangs takes connections, and
/// would be waited for.
pub async fn awake(machine: &Machine, endpoints: Endpoints) -> Endpoints {
    let Endpoints { edges, grpc } = endpoints;
    let (edges, grpc) = tokio::join!(awake_first(machine, edges), awake_first(machine, grpc));
    Endpoints { edges, grpc }
}

async fn awake_first(machine: &Machine, mut addresses: Vec<Address>) -> Vec<Address> {
    if addresses.len() < 2 {
        return addresses;
    }
    let clock = &machine.clock;
    let mut signs = FuturesUnordered::new();
    let mut left = addresses.iter().cloned().enumerate();
    let end = clock.now().saturating_add(NOBODY);
    let mut next = clock.now();
    let first = loop {
        tokio::select! { biased;
            Some((at, answer)) = signs.next() => match answer {
                Err(AdminError::Unreachable(_)) => next = clock.now(),
                // Whatever it says, somebody said it.
                _ => break at,
            },
            () = clock.sleep_until(next) => match left.next() {
                Some((at, address)) => {
                    signs.push(async move {
                        (at, ask_ops(machine, &address, "/v1/ready", NOBODY).await)
                    });
                    next = clock.now().saturating_add(NEXT);
                }
                None if signs.is_empty() || clock.now() >= end => break 0,
                None => next = end,
            },
        }
    };
    drop(signs);
    addresses.rotate_left(first);
    addresses
}

/// Runs a command with the credentials that are given, as [`run`] does.
pub fn with(
    token: &Token,
    command: impl AsyncFnOnce(Machine) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let tokens = tokens(token)?.unwrap_or_else(none);
    let done = run(&token.trust, async move |machine| {
        command(Machine { tokens, ..machine }).await
    });
    done.map_err(|failure| advised(token, failure))
}

/// A failure; who was refused for want of a credential is told how to send one. Of one that was sent the node says
/// itself what is wrong with it.
pub fn advised(token: &Token, failure: Failure) -> Failure {
    match failure {
        Failure::Refused { code, detail }
            if code == Code::Unauthenticated.as_str() && matches!(tokens(token), Ok(None)) =>
        {
            let advice = "Set a token with FANFARE_TOKEN or --token-file; `fanfare token issue --help` shows how to \
                          create one";
            let detail = format!("{detail}\n{advice}");
            Failure::Refused { code, detail }
        }
        failure @ (Failure::No(_)
        | Failure::Usage(_)
        | Failure::Unreachable(_)
        | Failure::Refused { .. }
        | Failure::Interrupted) => failure,
    }
}

/// This machine, with the credentials that are given.
pub fn machine(token: &Token) -> Result<Machine, Failure> {
    Ok(Machine {
        tokens: tokens(token)?.unwrap_or_else(none),
        ..trusting(&token.trust)?
    })
}

/// This machine, without credentials, which believes the authorities that are given.
fn trusting(trust: &Trust) -> Result<Machine, Failure> {
    let machine = Machine::real();
    let Some(path) = &trust.ca else {
        return Ok(machine);
    };
    let text = text::file(path);
    let trusting = text.and_then(|text| machine.trusting(&text).map_err(|why| why.to_string()));
    trusting.map_err(|why| Failure::Usage(format!("--ca {}: {why}", path.display())))
}

fn none() -> Arc<dyn Tokens> {
    Arc::new(FixedToken(None))
}

/// The credentials that are given, if there are any.
#[expect(
    clippy::disallowed_methods,
    reason = "a flag would show the token to everybody on the machine"
)]
fn tokens(token: &Token) -> Result<Option<Arc<dyn Tokens>>, Failure> {
    if let Some(path) = &token.token_file {
        // What is wrong with it is said now, not at the first refusal.
        let first = text::file(path)
            .and_then(|text| secret(&text))
            .map_err(|why| Failure::Usage(format!("--token-file {}: {why}", path.display())))?;
        return Ok(Some(Arc::new(TokenFile::new(path.clone(), first))));
    }
    match std::env::var("FANFARE_TOKEN") {
        Ok(text) if !text.trim().is_empty() => {
            let token =
                secret(&text).map_err(|why| Failure::Usage(format!("FANFARE_TOKEN: {why}")))?;
            Ok(Some(Arc::new(FixedToken(Some(token)))))
        }
        Ok(_) | Err(_) => Ok(None),
    }
}

/// Runs a command until it is done or interrupted. What still runs then is left behind.
pub fn run(
    trust: &Trust,
    command: impl AsyncFnOnce(Machine) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let machine = trusting(trust)?;
    runtime::run(&mut Builder::new_current_thread(), async {
        tokio::select! { biased;
            signal = tokio::signal::ctrl_c() => match signal {
                Ok(()) => Err(Failure::Interrupted),
                Err(error) => Err(error.into()),
            },
            done = command(machine) => done,
        }
    })?
}

/// How long a subscriber or a member waits for the first answer of any node.
pub const FIRST_CONTACT: Duration = Duration::from_secs(10);

/// How long a command waits for nodes that are starting.
const STARTING: Duration = Duration::from_secs(30);

/// Runs a command of an administrator who waits for nodes that are starting.
pub fn administer(
    reach: &Reach,
    command: impl AsyncFnOnce(Machine, Admin) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let endpoints = endpoints(reach)?;
    with(&reach.token, async |machine| {
        let machine = crate::environment::or_node_secret(machine, &endpoints);
        let admin = administrator(machine.clone(), &endpoints);
        let Err(failure) = command(machine.clone(), admin).await else {
            return Ok(());
        };
        let failure = asked_at(reach)(failure);
        Err(Port::Grpc.explain(&machine, &endpoints.grpc, failure).await)
    })
}

/// An administrator who waits for nodes that are starting, and says so.
pub fn administrator(machine: Machine, endpoints: &Endpoints) -> Admin {
    let said = Once::new();
    let waits = move |told: &ServerError| {
        said.call_once(|| output::note(&format!("waiting up to {STARTING:?}: {told}")));
    };
    Admin::new(machine, endpoints).wait_for_startup(STARTING, waits)
}

/// Between two attempts of a question that outlasts an outage.
const LOOK: Duration = Duration::from_secs(5);

/// Asks until an outage is over, for at most `limit`, and says what is waited for.
pub async fn insist<T>(
    clock: &dyn Clock,
    admin: &Admin,
    limit: Duration,
    call: impl AsyncFn(&Admin) -> Result<T, AdminError>,
) -> Result<T, AdminError> {
    let end = clock.now().saturating_add(limit);
    loop {
        let error = match call(admin).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let ends = match &error {
            AdminError::Refused(told) => {
                // A code that nobody knows is no outage.
                matches!(told.advice(), Advice::GiveUp | Advice::Reauthenticate)
                    || told.problem.code.known().is_none()
            }
            AdminError::Unreachable(_) | AdminError::NoAnswer(_) => false,
        };
        if ends || clock.now() >= end {
            return Err(error);
        }
        output::note(&format!("waiting: {error}"));
        clock.sleep(LOOK).await;
    }
}

/// A node's refusal, with its code and what it means.
pub fn refused(told: &ServerError) -> Failure {
    let problem = &told.problem;
    let code = problem.code.as_str().to_owned();
    let title = problem.code.known().map(|known| known.title().to_owned());
    let mut detail = match (problem.detail.as_str(), title) {
        ("", Some(title)) => title,
        ("", None) => "the node gave no reason".to_owned(),
        (detail, _) => detail.to_owned(),
    };
    let of_request = problem.code.known() != Some(Code::NotReady);
    let unnamed = |field: &&String| !detail.contains(&format!("`{field}`"));
    if let Some(field) = problem
        .field
        .as_ref()
        .filter(|_| of_request)
        .filter(unnamed)
    {
        detail.push_str(&format!(" (`{field}`)"));
    }
    if let (Status::Http(status), None) = (told.status, problem.code.known()) {
        detail.push_str(&format!(" (HTTP {status}: is this a fanfare node?)"));
    }
    Failure::Refused { code, detail }
}

/// Why a `Client` did not do what was asked of it at this port.
pub fn failed(reach: &Reach, port: Port, error: Error) -> Failure {
    match error {
        Error::Refused(told) => refused(&told),
        Error::Unreachable(why) if port == Port::Grpc => unreachable("--grpc", &reach.grpc, &why),
        Error::Unreachable(why) => unreachable("--url", &reach.url, &why),
        Error::Unknown(_) | Error::Ended | Error::Invalid { .. } | _ => {
            Failure::No(error.to_string())
        }
    }
}

/// What the client library finds wrong with the value of a flag.
pub fn invalid(flag: &str, error: &Error) -> Failure {
    if let Error::Invalid { why, .. } = error {
        return Failure::Usage(format!("{flag}: {why}"));
    }
    Failure::Usage(format!("{flag}: {error}"))
}

/// What is wrong with a list that lacks what some nodes did not tell.
pub fn lacks(what: &str, silent: usize) -> Result<(), Failure> {
    match silent as u64 {
        0 => Ok(()),
        n => {
            let nodes = ask::count(n, "node");
            Err(Failure::No(format!(
                "the list is incomplete: the {what} of {nodes} are missing"
            )))
        }
    }
}

/// What people are told of a node that did not do what all were asked for.
pub fn unheard(node: &str, why: &AdminError) -> String {
    match why {
        AdminError::Refused(told) => format!("{node} refused: {told}"),
        AdminError::Unreachable(_) | AdminError::NoAnswer(_) => {
            format!("no answer from {node}: {why}")
        }
    }
}

/// No node answered at any of the addresses that `flag` gives.
pub fn unreachable(flag: &str, addresses: &[String], why: &str) -> Failure {
    let list = addresses.join(", ");
    // It is named once.
    let bare = list.split_once("://").map_or("", |(_, at)| at);
    let why = why.strip_prefix(bare).unwrap_or(why);
    let why = why.strip_prefix(": ").unwrap_or(why);
    let advice = elsewhere(flag, why);
    Failure::Unreachable(format!("cannot reach a node at {list}: {why}{advice}"))
}

/// What else may be the matter with a node that was not reached; nothing if it is there, and what was said of
/// its certificate says what to do.
pub fn elsewhere(flag: &str, why: &str) -> String {
    if ["--ca", "TLS"].iter().any(|word| why.contains(word)) {
        return String::new();
    }
    format!("\nIs it running? Set its address with {flag} http://HOST:PORT")
}

/// Says where the nodes are of which none answered an administrator.
pub fn asked_at(reach: &Reach) -> impl Fn(Failure) -> Failure {
    |failure| match &failure {
        Failure::Unreachable(why) => unreachable("--grpc", &reach.grpc, why),
        Failure::No(_) | Failure::Usage(_) | Failure::Refused { .. } | Failure::Interrupted => {
            failure
        }
    }
}

/// Why an administrative call was not done; [`asked_at`] says where.
impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Refused(told) => refused(&told),
            AdminError::Unreachable(why) => Self::Unreachable(why),
            AdminError::NoAnswer(why) => Self::Unreachable(format!(
                "{why}\nIt may or may not have been done: check, then try again"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn who_has_no_credential_is_told_how_to_send_one_whatever_the_node_says() {
        let told = |file: Option<&str>| {
            let token = Token {
                token_file: file.map(Into::into),
                trust: Trust { ca: None },
            };
            let (code, detail) = ("unauthenticated".to_owned(), "sign in first".to_owned());
            advised(&token, Failure::Refused { code, detail }).text()
        };
        let text = told(None);
        assert!(text.contains("sign in first\nSet a token with"), "{text}");
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(b"eyJ.a.b").unwrap();
        let text = told(file.path().to_str());
        assert!(text.ends_with("sign in first"), "{text}");
    }

    #[test]
    fn a_token_is_found_in_what_people_copy() {
        for raw in [
            "eyJ.a.b",
            " eyJ.a.b\n",
            "Bearer eyJ.a.b",
            "Authorization: bearer eyJ.a.b",
            "\"eyJ.a.b\"\r\n",
            "'Authorization: Bearer eyJ.a.b'",
            "\u{feff}eyJ.a.b",
        ] {
            assert_eq!(secret(raw).unwrap().expose(), "eyJ.a.b", "{raw}");
        }
        for (raw, why) in [
            (" \n", "empty"),
            ("{\"token\":\"eyJ.a.b\"}", "JSON"),
            ("eyJ.a.b eyJ.a.b", "spaces"),
        ] {
            assert!(secret(raw).unwrap_err().contains(why), "{raw}");
        }
    }
}
