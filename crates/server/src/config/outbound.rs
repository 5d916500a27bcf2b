//! The settings of connections to other systems.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Applies to webhooks, push providers, the issuer of tokens and the outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Outbound {
    /// A PEM file with authorities that are trusted in addition to the machine's.
    pub ca_file: PathBuf,
}
