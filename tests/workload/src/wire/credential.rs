//! Adds a machine's token to the requests that do not go through the client library.

use fanfare_client::Machine;
use futures_util::FutureExt as _;

/// Returns the machine's token, if it has one. The issuers of tests sign without waiting.
pub fn token(machine: &Machine) -> Option<String> {
    let token = machine.tokens.token(false).now_or_never().flatten()?;
    Some(token.expose().to_owned())
}

/// Returns the value of the `authorization` header.
pub(super) fn bearer(machine: &Machine) -> Option<String> {
    token(machine).map(|token| format!("Bearer {token}"))
}

/// Returns a gRPC request with the machine's token.
pub(crate) fn authorized<T>(machine: &Machine, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if let Some(bearer) = bearer(machine) {
        let value = bearer.parse().expect("a token is ASCII");
        request.metadata_mut().insert("authorization", value);
    }
    request
}
