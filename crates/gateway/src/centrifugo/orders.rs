//! Passes the server API's requests to a user's connections, on each node.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::{Edge, LocalSession};
use fanfare_host::within;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::errors::Failure;
use super::reply;
use super::wire::{CentrifugoWire, Order, Task};
use crate::cluster::Service;

/// This is below the timeout of a call between nodes, so that the backend learns of a delay.
const TIMEOUT: Duration = Duration::from_millis(2_500);
/// The most orders that may wait in one of a connection's queues.
pub(super) const MAX_WAITING: usize = 1_000;

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    /// The user and the client id that select the connections. One of them may be empty.
    pub(super) user: String,
    pub(super) client: String,
    /// The client ids to leave out.
    pub(super) except: Vec<String>,
    pub(super) action: Action,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Action {
    Disconnect { code: u16, reason: String },
    Order(Order),
}

pub(super) struct Orders;

impl Service for Orders {
    const NAME: &'static str = "centrifugo.orders";
    type Request = Request;
    type Response = Result<(), reply::Error>;

    async fn respond(&self, edge: &Edge, request: Request) -> Self::Response {
        let Request {
            user,
            client,
            except,
            action,
        } = request;
        let user = Some(&*user).filter(|user| !user.is_empty());
        let mut sessions = edge.roster().sessions_of::<CentrifugoWire>(user).await;
        sessions.retain(|session| {
            let id = session.handle().with_wire(|wire| wire.client);
            (client.is_empty() || id.is(&client)) && !except.iter().any(|spared| id.is(spared))
        });
        match action {
            Action::Order(order) => Ok(deliver(edge, sessions, order.into()).await?),
            Action::Disconnect { code, reason } => {
                for session in sessions {
                    session
                        .handle()
                        .with_wire(|wire| wire.close_as = Some((Code::Disconnected, code)));
                    session.disconnect(Refusal::new(Code::Disconnected, &reason));
                }
                Ok(())
            }
        }
    }
}

/// Waits for the connections, so that a publish that follows `subscribe` reaches them.
async fn deliver(
    edge: &Edge,
    sessions: Vec<LocalSession<CentrifugoWire>>,
    order: Arc<Order>,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for session in sessions {
        let (report, failure) = oneshot::channel();
        session.handle().write(|wire| {
            if wire.tasks.len() >= MAX_WAITING {
                report.send(busy()).ok();
            } else if !wire.has_ended {
                wire.add_task(Task::Order(order.clone(), report));
            }
        });
        failures.push(failure);
    }
    let failures = within(&*edge.deps().clock, TIMEOUT, join_all(failures)).await;
    failures
        .ok_or_else(busy)?
        .into_iter()
        .flatten()
        .next()
        .map_or(Ok(()), Err)
}

pub(super) fn busy() -> Failure {
    Refusal::new(
        Code::NotReady,
        "a connection is still waiting for a channel: try again",
    )
    .into()
}
