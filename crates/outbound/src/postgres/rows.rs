//! Decodes the results of the relay's queries.

use std::collections::BTreeMap;

use fanfare_core::code::Code;
use fanfare_core::outbox::{Census, Columns, Counts, Row, RowId};
use fanfare_core::receipt::Refusal;
use tokio_postgres::SimpleQueryRow;

use super::sql::COLUMNS;
use super::{OTHER_TABLES, Queue};

/// The number of fields before those of [`COLUMNS`].
const HEADER: usize = 3;

pub(super) fn field(raw: &SimpleQueryRow, index: usize) -> Option<&str> {
    raw.try_get(index).ok()?
}

pub(super) fn census(raw: &SimpleQueryRow) -> Option<Census> {
    let number = |index| field(raw, index)?.parse::<u64>().ok();
    Some(Census {
        counts: Counts {
            waiting: number(0)?,
            failed: number(1)?,
        },
        queued: number(2)?,
        is_misdirected: field(raw, 3)? == "t",
        is_exposed: field(raw, 4)? == "t",
    })
}

pub(super) fn queue(raw: &SimpleQueryRow) -> Result<Option<Queue>, &'static str> {
    if field(raw, 0) == Some("on") {
        return Err(
            "PostgreSQL allows only read-only transactions: `outbox.url` must name the primary server",
        );
    }
    if field(raw, 1) == Some("f") {
        return Err(
            "permission denied for table fanfare_outbox_queue: grant the relay's role SELECT, \
                    UPDATE and DELETE on both tables",
        );
    }
    let Some(key) = field(raw, 2) else {
        return Ok(None);
    };
    let number = |index| {
        field(raw, index)
            .and_then(|text| text.parse::<i64>().ok())
            .ok_or(OTHER_TABLES)
    };
    Ok(Some(Queue {
        span: number(3)?..=number(4)?,
        key: key.to_owned(),
    }))
}

/// Returns `None` if the columns of the queue have other types than the schema gives them.
pub(super) fn id(raw: &SimpleQueryRow) -> Option<RowId> {
    Some(RowId {
        seq: field(raw, 0)?.parse().ok()?,
        key: u128::from_str_radix(&field(raw, 1)?.replace('-', ""), 16).ok()?,
    })
}

pub(super) fn row(raw: &SimpleQueryRow) -> Option<Row> {
    let id = id(raw)?;
    let columns = (field(raw, 2)? == "t").then(|| columns(raw));
    Some(Row { id, columns })
}

fn columns(raw: &SimpleQueryRow) -> Result<Columns, Refusal> {
    let column = |index: usize, invalid: Code, too_large: Code| {
        let (name, at) = (COLUMNS[index].0, HEADER + 2 * index);
        match raw.try_get(at + 1) {
            Ok(None) if field(raw, at) == Some("f") => {
                let why = format!("`{name}` is larger than any message allows");
                Err(Refusal::new(too_large, why))
            }
            Ok(text) => Ok(text),
            Err(_) => Err(Refusal::new(invalid, format!("`{name}` is not UTF-8"))),
        }
    };
    let topic = column(0, Code::InvalidTopic, Code::InvalidTopic)?.unwrap_or_default();
    let data = column(1, Code::InvalidPayload, Code::PayloadTooLarge)?.unwrap_or_default();
    let optional = |index| column(index, Code::InvalidArgument, Code::InvalidArgument);
    let tags = optional(3)?.unwrap_or("null");
    let tags: Option<BTreeMap<String, String>> = serde_json::from_str(tags).map_err(|_| {
        let why = r#"`tags` must be an object of strings, such as {"shop":"7"}"#;
        Refusal::new(Code::InvalidArgument, why)
    })?;
    Ok(Columns {
        topic: topic.to_owned(),
        data: data.to_owned(),
        event: optional(2)?.map(str::to_owned),
        tags: tags.into_iter().flatten().collect(),
        ends: optional(4)?.map(str::to_owned),
        set_name: optional(5)?.map(str::to_owned),
        unset_name: optional(6)?.map(str::to_owned),
        author: optional(7)?.map(str::to_owned),
    })
}
