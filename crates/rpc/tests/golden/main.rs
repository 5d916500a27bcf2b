//! Golden tests for stored formats. `vN/*.txt` hold the bytes of format version N. Everything that
//! a release has written must stay readable, and the same log must give the same state in every
//! release.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod log;
mod v1;
mod v10;
mod v11_access;
mod v11_actions;
mod v11_devices;
mod v11_hold;
mod v11_inherit;
mod v11_quotas;
mod v11_retain_last;
mod v11_seams;
mod v11_snapshots;
mod v11_tenants;
mod v11_transfers;
mod v11_trim;
mod v11_zones;
mod v12;
mod v12_recovery;
mod v13;
mod v2;
mod v4;
mod v5;
mod v6;
mod v7;
mod v8;
mod v9;

use std::path::PathBuf;

use fanfare_host::golden::{self, Values};

/// Reads the values in one golden file. `now` is what this release writes.
fn values(version: &str, file: &str, now: &Values) -> Values {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    golden::values(&dir.join(version).join(file), now)
}
