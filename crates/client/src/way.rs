//! A question that changes nothing, asked of one node after the other until there is an answer.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;

use crate::course::{Course, Next};
use crate::credential::Credential;
use crate::endpoint::{Address, Endpoints};
use crate::error::Error;
use crate::http::Http;
use crate::machine::{Machine, NO_TOKEN};
use crate::told::{Ending, Told};
use crate::transport::malformed;

/// How long one node may take for its answer, beside the connection.
const ANSWER: Duration = Duration::from_secs(10);

/// Who is asked, and for how long.
pub(crate) struct Way {
    pub(crate) machine: Machine,
    pub(crate) endpoints: Endpoints,
    pub(crate) patience: Duration,
}

impl Way {
    /// `ask` is given one of the `addresses`, and the value of an `authorization` header.
    pub(crate) async fn ask<T, F: Future<Output = Result<T, Ending>>>(
        &self,
        addresses: &[Address],
        ask: impl Fn(Address, Option<String>) -> F,
    ) -> Result<T, Error> {
        let machine = &self.machine;
        let limit = machine.clock.now().saturating_add(self.patience);
        let mut course = Course::among(addresses.len());
        let credential = Credential::new(machine);
        let mut node = 0_usize;
        loop {
            let at = node.checked_rem(addresses.len());
            let address = at.and_then(|at| addresses.get(at));
            let address =
                address.ok_or_else(|| Error::Unreachable("there is no address".into()))?;
            let token = tokio::select! { biased;
                token = credential.header() => token,
                () = machine.clock.sleep_until(limit) => {
                    return Err(Error::Unreachable(NO_TOKEN.to_owned()));
                }
            };
            let ending = tokio::select! { biased;
                answer = ask(address.clone(), token) => match answer {
                    Ok(answer) => return Ok(answer),
                    Err(ending) => ending,
                },
                () = machine.clock.sleep(ANSWER) => {
                    Ending::Cut(format!("{address}: no answer in time"))
                }
            };
            let now = machine.clock.now();
            let next = course.on_end(&ending, now, machine.chance.next_u64());
            match next {
                Next::Again {
                    after,
                    elsewhere,
                    renew,
                } if now.saturating_add(after) <= limit => {
                    node = node.wrapping_add(usize::from(elsewhere));
                    if renew {
                        credential.on_refused();
                    }
                    machine.clock.sleep(after).await;
                }
                Next::Again { .. } | Next::GiveUp => return Err(ending.into()),
            }
        }
    }

    /// The body of the answer to a `GET`, if that is a success.
    pub(crate) async fn get(
        &self,
        http: &mut Http,
        path: &[u8],
        token: Option<&str>,
    ) -> Result<Bytes, Ending> {
        let mut request = Request::get(path);
        if let Some(token) = token {
            request = request.header(http::header::AUTHORIZATION, token);
        }
        let request = request.body(Full::<Bytes>::default()).map_err(malformed)?;
        let response = http.ask(request).await?;
        match response.status() {
            http::StatusCode::OK => Ok(response.into_body()),
            _ => Err(Told::of_answer(&response, self.machine.clock.wall_ms()).into()),
        }
    }
}
