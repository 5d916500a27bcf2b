//! The admin client's methods that read a topic's values, and trim its history.

use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::state::StateRequest;

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;
use crate::topic_state::TopicState;

impl Admin {
    /// Returns the values of a durable topic. Requires feature level 11.
    pub async fn state(&self, request: &StateRequest) -> Result<TopicState, AdminError> {
        let call = self.call_with_retries(async |client| client.state(request.clone()).await);
        let state = call.await.map_err(explain_older_node)?;
        Ok(TopicState::from_grpc(state))
    }

    /// Deletes all messages of a durable topic up to and including a position. Its values stay, and
    /// repeating the call is safe. Requires feature level 11.
    pub async fn trim(&self, topic: &TopicName, through: Position) -> Result<(), AdminError> {
        let call = self.call_with_retries(async |client| client.trim(topic, through).await);
        call.await.map_err(explain_older_node)
    }
}
