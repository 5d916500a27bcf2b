//! Deletes a message or a topic, or trims a topic: over HTTP, or over gRPC if there is no HTTP address.

use std::future::IntoFuture;

use fanfare_protocol::query::{DeleteMessageQuery, DeleteTopicQuery, TrimQuery};
use fanfare_types::code::Code;
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::endpoint::Address;
use crate::error::Error;
use crate::http::Http;
use crate::requester::Requester;
use crate::server_error::{Ending, ServerError};
use crate::transport::malformed;

/// A builder for a deletion, returned by [`Client::delete_message`](crate::Client::delete_message).
/// Await it to delete the message.
#[must_use = "the message is deleted when this is awaited"]
pub struct DeleteMessage {
    requester: Requester,
    topic: Result<TopicName, Error>,
    position: Position,
    announce: bool,
}

impl DeleteMessage {
    pub(crate) fn new(
        requester: Requester,
        topic: Result<TopicName, Error>,
        position: Position,
    ) -> Self {
        Self {
            requester,
            topic,
            position,
            announce: false,
        }
    }

    /// Also appends a message with the event `$deleted` and the data `{"position": …}`, so that
    /// subscribers who already have the message can remove it.
    pub fn announce(mut self) -> Self {
        self.announce = true;
        self
    }
}

impl IntoFuture for DeleteMessage {
    type Output = Result<(), Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let target = Target::Message(DeleteMessageQuery {
                topic: self.topic?,
                position: self.position,
                announce: self.announce,
            });
            delete(&self.requester, &target).await
        }
        .boxed()
    }
}

/// Deletes a topic, and returns false if there is none.
pub(crate) async fn delete_topic(requester: &Requester, topic: TopicName) -> Result<bool, Error> {
    let target = Target::Topic(DeleteTopicQuery { topic, epoch: None });
    match delete(requester, &target).await {
        Ok(()) => Ok(true),
        Err(Error::Refused(error)) if error.is(Code::TopicNotFound) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Deletes the messages of a topic up to and including a position.
pub(crate) async fn trim(
    requester: &Requester,
    topic: TopicName,
    through: Position,
) -> Result<(), Error> {
    match delete(requester, &Target::Trim(TrimQuery { topic, through })).await {
        // An older node has the route, but only for single messages.
        Err(Error::Refused(error)) if error.is_unknown("through") => {
            Err(Error::Refused(ServerError::too_old().into()))
        }
        result => result,
    }
}

/// What to delete.
enum Target {
    Message(DeleteMessageQuery),
    Topic(DeleteTopicQuery),
    Trim(TrimQuery),
}

async fn delete(requester: &Requester, target: &Target) -> Result<(), Error> {
    let (Target::Message(DeleteMessageQuery { topic, .. })
    | Target::Topic(DeleteTopicQuery { topic, .. })
    | Target::Trim(TrimQuery { topic, .. })) = target;
    let is_grpc = requester.endpoints.edges.is_empty();
    let addresses = requester.endpoints.addresses(is_grpc);
    let attempt = |address, token| send(requester, is_grpc, address, token, target);
    requester.change(Some(topic), addresses, attempt).await
}

/// Makes one attempt.
async fn send(
    requester: &Requester,
    is_grpc: bool,
    address: Address,
    token: Option<String>,
    target: &Target,
) -> Result<(), Ending> {
    if is_grpc {
        let client = requester.machine.grpc_with(&address, token.as_deref())?;
        let response = match target {
            Target::Message(query) => client
                .delete_messages(&query.topic, &[query.position], query.announce)
                .await
                .map(drop),
            Target::Topic(query) => client.delete(&query.topic, query.epoch).await,
            Target::Trim(query) => client.trim(&query.topic, query.through).await,
        };
        return response.map_err(Ending::from);
    }
    let url = match target {
        Target::Message(query) => query.url(),
        Target::Topic(query) => query.url(),
        Target::Trim(query) => query.url(),
    };
    let mut http = Http::new(requester.machine.clone(), address);
    let body = http.delete(&url, token.as_deref()).await?;
    // A proxy may respond with 200 too, for example with its login page.
    let body: serde_json::Value = serde_json::from_slice(&body).map_err(malformed)?;
    match body["deleted"].as_bool() {
        Some(true) => Ok(()),
        Some(false) | None => Err(malformed("the response does not confirm the deletion")),
    }
}
