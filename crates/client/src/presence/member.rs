//! The public member type, and the validation of member ids and data.

use fanfare_types::name::TopicName;
use fanfare_types::presence::{self, MemberData, MemberId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// A member of a topic, which may have several connections.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    pub id: String,
    /// The member's data, as JSON.
    pub data: Option<String>,
}

impl Member {
    pub(super) fn of(member: presence::Member) -> Self {
        Self {
            id: member.id.to_string(),
            data: member.data.map(|data| data.to_string()),
        }
    }

    /// Deserializes the member's data, or `null` if it has none. Unless the data is set by tokens,
    /// a member can send anything, so treat it as untrusted.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_str(self.data.as_deref().unwrap_or("null"))
            .map_err(|why| Error::invalid("data", &format!("of {:?}: {why}", self.id)))
    }
}

/// Validates JSON as nodes validate a member's data, and removes its white space.
pub fn member_data(json: &str) -> Result<MemberData, Error> {
    fanfare_protocol::presence::member_data(json).map_err(|why| Error::invalid("data", &why.detail))
}

pub(super) fn data_of(value: &(impl Serialize + ?Sized)) -> Result<MemberData, Error> {
    member_data(&serde_json::to_string(value).map_err(|why| Error::invalid("data", &why))?)
}

pub(super) fn id_of(field: &'static str, id: &str) -> Result<MemberId, Error> {
    id.parse().map_err(|why| Error::invalid(field, &why))
}

/// Returns the `$members` topic of a topic.
pub(crate) fn members_of(topic: &TopicName) -> Result<TopicName, Error> {
    presence::members_of(topic).map_err(|why| Error::invalid("topic", &why.detail))
}
