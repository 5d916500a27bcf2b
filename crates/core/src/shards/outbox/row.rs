//! A row of the outbox, and the draft that it becomes.

use std::sync::Arc;

use crate::code::Code;
use crate::message::{BadField, ContentType, Draft, Key, Tags};
use crate::name::TopicName;
use crate::receipt::Refusal;

/// Identifies an entry of the queue. A restored database uses numbers again, and an application may
/// use keys again, so it takes both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowId {
    pub seq: i64,
    pub key: u128,
}

/// An entry of the queue that a round has taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub id: RowId,
    /// `None` if the row was deleted by hand, and an error if a column could not be decoded.
    pub columns: Option<Result<Columns, Refusal>>,
}

/// What the application has inserted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Columns {
    pub topic: String,
    pub data: String,
    pub event: Option<String>,
    pub tags: Vec<(String, String)>,
}

impl Columns {
    pub(super) fn into_draft(self, key: Key) -> Result<Draft, Refusal> {
        let topic = self.topic.parse::<TopicName>();
        let topic =
            topic.map_err(|why| Refusal::new(Code::InvalidTopic, why.explain(&self.topic)))?;
        let invalid = |why: BadField| Refusal::new(Code::InvalidArgument, why.to_string());
        // Some ORMs write an empty text for a column that is not set.
        let event = self.event.filter(|event| !event.is_empty());
        let event = event.map(|event| event.parse()).transpose();
        let mut draft = Draft::new(topic, ContentType::json(), self.data);
        let meta = Arc::make_mut(&mut draft.content.meta);
        meta.event = event.map_err(invalid)?;
        meta.tags = Tags::new(self.tags).map_err(invalid)?;
        draft.key = Some(key);
        Ok(draft)
    }
}
