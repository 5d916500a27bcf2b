//! How entries are applied below feature level 9, where a shard keeps all its history in memory.
//!
//! Released logs are replayed with this code, so its results must never change. The code has no
//! effect on a paged shard, whose counterpart is `paged_apply`.

mod retain;
mod streams;
