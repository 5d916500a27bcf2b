//! Shared helpers for the log's tests.

pub(super) mod plain;
pub(super) mod scripted;
