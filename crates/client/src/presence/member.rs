//! A member as an application sees it, and the checks of what an application says of one.

use fanfare_core::name::TopicName;
use fanfare_core::presence::{self, MemberData, MemberId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// Somebody who is here, with however many connections.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    pub id: String,
    /// What it says of itself, as JSON.
    pub data: Option<String>,
}

impl Member {
    pub(super) fn of(member: presence::Member) -> Self {
        Self {
            id: member.id.to_string(),
            data: member.data.map(|data| data.to_string()),
        }
    }

    /// Its data, read from JSON; without any that is `null`. Unless tokens say it, a member can send whatever it likes.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_str(self.data.as_deref().unwrap_or("null"))
            .map_err(|why| Error::invalid("data", &format!("of {:?}: {why}", self.id)))
    }
}

/// Checks JSON as nodes check a member's data, and takes the white space out.
pub fn member_data(json: &str) -> Result<MemberData, Error> {
    fanfare_protocol::presence::member_data(json).map_err(|why| Error::invalid("data", &why.detail))
}

pub(super) fn data_of(value: &(impl Serialize + ?Sized)) -> Result<MemberData, Error> {
    member_data(&serde_json::to_string(value).map_err(|why| Error::invalid("data", &why))?)
}

pub(super) fn id_of(field: &'static str, id: &str) -> Result<MemberId, Error> {
    id.parse().map_err(|why| Error::invalid(field, &why))
}

/// The topic that tells who is in this one.
pub(crate) fn members_of(topic: &TopicName) -> Result<TopicName, Error> {
    presence::members_of(topic).map_err(|why| Error::invalid("topic", &why.detail))
}
