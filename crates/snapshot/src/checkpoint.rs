//! Decodes a shard's checkpoint as its chunks arrive, to verify it and to learn its tables.

use std::fmt::Display;

use bytes::Bytes;
use fanfare_consensus::SnapshotDecoder;
use fanfare_core::shard::{Block, BlockCheck};
use fanfare_rpc::convert::stored::decode_block;
use fanfare_rpc::convert::stored::tables::{ListedTable, Tables, decode_tables};

use crate::layout;
use crate::manifest::{Hex, ShardCopy, StoredFile};

/// The check of one checkpoint. Its errors say what is wrong with the file.
#[derive(Default)]
pub(crate) struct CheckpointCheck {
    decoder: SnapshotDecoder,
    tables: Option<Tables>,
    blocks: BlockCheck,
    entry: u64,
}

/// What a valid checkpoint says.
pub(crate) struct Contents {
    pub(crate) entry: u64,
    pub(crate) digest: Hex,
    pub(crate) tables: Vec<Table>,
}

/// A table that a checkpoint lists.
pub(crate) struct Table {
    pub(crate) id: u64,
    /// The other tables have rows.
    pub(crate) has_messages: bool,
    /// Its hash was computed while the table was written, so it covers every block.
    pub(crate) file: StoredFile,
}

fn text(error: impl Display) -> String {
    error.to_string()
}

impl CheckpointCheck {
    /// Adds the next bytes of the file.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.decoder.push(chunk);
        while let Some(block) = self.decoder.next_block().map_err(text)? {
            self.take(&block)?;
        }
        Ok(())
    }

    fn take(&mut self, block: &Bytes) -> Result<(), String> {
        if self.tables.is_none() {
            let tables = decode_tables(block).map_err(text)?;
            self.tables = Some(tables.ok_or("it has no list of tables")?);
            return Ok(());
        }
        let block = decode_block(block).map_err(text)?;
        if let Block::Header(header) = &block {
            self.entry = header.applied.index;
        }
        self.blocks.take(&block).map_err(text)
    }

    /// Ends the check of a checkpoint of `shard`.
    pub(crate) fn finish(self, shard: u32) -> Result<Contents, String> {
        self.decoder.finish().map_err(text)?;
        let (entry, digest) = (self.entry, Hex(self.blocks.finish().map_err(text)?));
        let listed = self.tables.unwrap_or_default();
        if listed.through != Some(entry) || listed.complete_from > Some(entry) {
            return Err("its tables are not those of its last entry".to_owned());
        }
        let rows = listed.rows.iter().map(|one| table(shard, one, false));
        let tables = rows.chain(listed.messages.iter().map(|one| table(shard, one, true)));
        Ok(Contents {
            entry,
            digest,
            tables: tables.collect::<Result<_, _>>()?,
        })
    }

    /// Like [`Self::finish`], for the checkpoint that a manifest describes as `copy`.
    pub(crate) fn finish_as(self, copy: &ShardCopy) -> Result<Contents, String> {
        let contents = self.finish(copy.shard)?;
        let tables = contents.tables.iter().map(|table| &table.file);
        if (contents.entry, contents.digest) != (copy.entry, copy.digest) || tables.ne(&copy.tables)
        {
            return Err("it is not the one that the manifest describes".to_owned());
        }
        Ok(contents)
    }
}

fn table(shard: u32, listed: &ListedTable, has_messages: bool) -> Result<Table, String> {
    let hash = u128::from_be_bytes(<[u8; 16]>::try_from(&listed.hash[..]).map_err(text)?);
    let file = StoredFile {
        path: layout::table(shard, listed.id, hash),
        length: listed.length,
        hash: Hex(hash),
    };
    Ok(Table {
        id: listed.id,
        has_messages,
        file,
    })
}
