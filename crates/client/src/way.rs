//! A question that changes nothing, asked of one node after the other until there is an answer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::name::TopicName;
use http::Request;
use http_body_util::Full;

use crate::course::{Course, Next, wait_before};
use crate::credential::{Cause, Credential};
use crate::endpoint::{Address, Endpoints};
use crate::error::Error;
use crate::http::Http;
use crate::machine::Machine;
use crate::tokens::{Need, Store};
use crate::told::{Ending, Told};
use crate::transport::malformed;

/// How long one node may take for its answer, beside the connection.
const ANSWER: Duration = Duration::from_secs(10);

/// Who is asked, and for how long.
pub(crate) struct Way {
    pub(crate) machine: Machine,
    pub(crate) endpoints: Endpoints,
    pub(crate) patience: Duration,
    pub(crate) tokens: Arc<Store>,
}

impl Way {
    /// `ask` is given one of the `addresses`, and the value of an `authorization` header.
    pub(crate) async fn ask<T, F: Future<Output = Result<T, Ending>>>(
        &self,
        topic: &TopicName,
        addresses: &[Address],
        ask: impl Fn(Address, Option<String>) -> F,
    ) -> Result<T, Error> {
        let machine = &self.machine;
        let limit = machine.clock.now().saturating_add(self.patience);
        let mut course = Course::among(addresses.len());
        let mut credential = Credential::new(self.tokens.clone(), machine.clock.clone());
        let interest = self.tokens.interest(topic, Need::Request);
        // The refusal that a newer token may lift, and the call of the token that got it.
        let mut denied: Option<(Ending, u64)> = None;
        let mut node = 0_usize;
        loop {
            let at = node.checked_rem(addresses.len());
            let address = at.and_then(|at| addresses.get(at));
            let address =
                address.ok_or_else(|| Error::Unreachable("there is no address".into()))?;
            let denied_call = denied.as_ref().map_or(0, |(_, call)| *call);
            let token = tokio::select! { biased;
                token = self.tokens.token(|token| token.call > denied_call) => {
                    token.map_err(Error::Refused)?
                }
                () = machine.clock.sleep_until(limit) => {
                    let denial = denied.as_ref().map(|(why, _)| why);
                    return Err(self.tokens.why_missing(denial).into());
                }
            };
            let header = token.header();
            credential.on_connect(token);
            let late = machine.clock.now().saturating_add(ANSWER).min(limit);
            let ending = tokio::select! { biased;
                answer = ask(address.clone(), header) => match answer {
                    Ok(answer) => {
                        credential.on_accepted();
                        return Ok(answer);
                    }
                    Err(ending) => ending,
                },
                () = machine.clock.sleep_until(late) => {
                    Ending::Cut(format!("{address}: no answer in time"))
                }
            };
            denied = None;
            match credential.on_error(&ending) {
                Cause::Token => continue,
                Cause::Denied if credential.may_retry(&interest) => {
                    denied = Some((ending, credential.call()));
                    continue;
                }
                Cause::Denied => return Err(ending.into()),
                // The same URL would be too long again.
                Cause::Other if matches!(&ending, Ending::Told(told) if told.is_url_too_long()) => {
                    return Err(ending.into());
                }
                Cause::Other => {}
            }
            let now = machine.clock.now();
            let next = course.on_end(&ending, now, machine.chance.next_u64());
            let Next::Again {
                after, elsewhere, ..
            } = next
            else {
                return Err(ending.into());
            };
            let Some(after) = wait_before(limit, now, after, &ending) else {
                machine.clock.sleep_until(limit).await;
                return Err(ending.into());
            };
            node = node.wrapping_add(usize::from(elsewhere));
            machine.clock.sleep(after).await;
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
