//! Reads the values of topics, which the tables of rows have before their first row.

use std::sync::Arc;

use fanfare_core::message::Message;
use fanfare_core::position::Epoch;
use fanfare_core::shard::{ValueKey, ValueReading};
use fanfare_rpc::convert::stored::tables as format;
use fanfare_store::{Merge, Record};

use super::read::{Extents, Reader};
use super::tables::undecodable;
use super::{Fault, Tables};

impl Reader<'_> {
    pub(crate) fn value(&self, key: &ValueKey) -> Result<Option<Message>, Fault> {
        let stream = key.stream;
        let key = format::value_key(&key.topic, stream, key.name.as_str());
        let record = self.newest(&key)?.unwrap_or_default();
        format::decode_value(stream, &record).map_err(undecodable)
    }

    /// Returns the values that the tables have for a reading, in name order.
    pub(crate) fn values(&self, reading: &ValueReading) -> Result<Vec<Arc<Message>>, Fault> {
        let (request, stream) = (&reading.request, reading.stream);
        if let Some(name) = &request.name {
            let (topic, name) = (request.topic.clone(), name.clone());
            let value = self.value(&ValueKey {
                topic,
                stream,
                name,
            })?;
            return Ok(Vec::from_iter(value.map(Arc::new)));
        }
        let Self(tables, access) = *self;
        let prefix = format::value_key(&request.topic, stream, &request.prefix);
        let mut values = Vec::new();
        for record in Merge::new(&tables.rows, &prefix, access) {
            let Record { key, value } = record.map_err(|error| tables.fault(&error))?;
            if !key.starts_with(&prefix) {
                break;
            }
            let value = format::decode_value(stream, &value).map_err(undecodable)?;
            values.extend(value.map(Arc::new));
        }
        Ok(values)
    }
}

/// Tells which values belong to the current stream of their topic, as of a checkpoint.
pub(super) struct CurrentStreams {
    rows: Extents,
    /// The key of the previous value's topic, and its stream if it has a row.
    topic: Vec<u8>,
    stream: Option<Epoch>,
}

impl CurrentStreams {
    pub(super) fn new(tables: Arc<Tables>) -> Self {
        Self {
            rows: Extents::new(tables),
            topic: Vec::new(),
            stream: None,
        }
    }

    /// Keys must be asked for in ascending order.
    pub(super) fn has_value(&mut self, key: &[u8]) -> Result<bool, Fault> {
        let (topic, stream) = format::split_value_key(key).map_err(undecodable)?;
        if self.topic != topic {
            topic.clone_into(&mut self.topic);
            self.stream = self.rows.find(topic)?.map(|(_, _, extent)| extent.stream);
        }
        Ok(self.stream == Some(stream))
    }
}
