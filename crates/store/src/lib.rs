//! Tables: immutable, sorted, checksummed files of keys and values.
//!
//! A [`Directory`] creates tables and deletes those that are no longer used. It has no log and no
//! manifest. Its owner stores the [`Listing`] of each table in a checkpoint, and only the tables of
//! the last durable checkpoint exist after a restart. Keys and values mean nothing to this crate.
//!
//! A read returns what was written, or an error. It never reports a corrupt record as absent.
//! docs/adr/020-sorted-tables.md describes the format.

mod block;
mod cache;
mod directory;
mod error;
mod filter;
mod format;
mod listing;
mod lookup;
mod measure;
mod merge;
pub mod plan;
mod scan;
mod table;
mod writer;

pub use cache::{Access, Cache};
pub use directory::Directory;
pub use error::{Damage, Error, KeyRange};
pub use listing::{Kind, Listing};
pub use measure::Measure;
pub use merge::Merge;
pub use scan::{Record, Scan};
pub use table::Table;
pub use writer::Writer;
