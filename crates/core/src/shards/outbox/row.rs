//! A row of the outbox, and the draft that it becomes.

use std::sync::Arc;

use crate::code::Code;
use crate::end::EndReason;
use crate::message::{
    Action, BadField, BadOption, ContentType, Draft, DraftOptions, Key, OptionTexts, Tags,
};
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
    pub ends: Option<String>,
    pub set_name: Option<String>,
    pub unset_name: Option<String>,
    pub author: Option<String>,
}

impl Columns {
    pub(super) fn into_draft(self, key: Key) -> Result<Draft, Refusal> {
        let topic = self.topic.parse::<TopicName>();
        let topic =
            topic.map_err(|why| Refusal::new(Code::InvalidTopic, why.explain(&self.topic)))?;
        let invalid = |why: BadField| Refusal::new(Code::InvalidArgument, why.to_string());
        let event = given(self.event.as_deref()).map(str::parse).transpose();
        let options = self.options()?;
        let mut draft = Draft::new(topic, ContentType::json(), self.data);
        let meta = Arc::make_mut(&mut draft.content.meta);
        meta.event = event.map_err(invalid)?;
        meta.tags = Tags::new(self.tags).map_err(invalid)?;
        draft.set_options(options);
        draft.key = Some(key);
        Ok(draft)
    }

    fn options(&self) -> Result<DraftOptions, Refusal> {
        let texts = OptionTexts {
            end: given(self.ends.as_deref()),
            set: given(self.set_name.as_deref()),
            unset: given(self.unset_name.as_deref()),
            expect_value: None,
            author: given(self.author.as_deref()),
        };
        let options = texts.parse().map_err(|BadOption { field, why }| {
            let why = format!("`{}`: {why}", column_of(field));
            Refusal::new(Code::InvalidArgument, why)
        })?;
        // The relay has the grant `admin`, but the application that has inserted the row does not.
        if options.action == Some(Action::End(EndReason::Abandoned)) {
            let why =
                "`ends`: only the cluster abandons a topic: use `done`, `failed` or `stopped`";
            return Err(Refusal::new(Code::Forbidden, why));
        }
        Ok(options)
    }
}

/// Some ORMs write an empty text for a column that is not set.
fn given(column: Option<&str>) -> Option<&str> {
    column.filter(|text| !text.is_empty())
}

/// Returns the column for a member of a publish. SQL reserves some of their names.
fn column_of(member: &str) -> &str {
    match member {
        "end" => "ends",
        "set" => "set_name",
        "unset" => "unset_name",
        other => other,
    }
}
