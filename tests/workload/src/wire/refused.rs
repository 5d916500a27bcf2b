//! An error returned by a node, the same on every transport.

use serde_json::Value;
use tonic_types::StatusExt as _;

/// An error returned by a node.
#[derive(Debug, thiserror::Error)]
#[error("refused: {code}: {detail}")]
pub struct Refused {
    pub code: String,
    pub detail: String,
}

impl Refused {
    /// Parses an error frame or response body.
    pub fn from_json(json: &Value) -> Self {
        let text = |member: &str| json[member].as_str().unwrap_or_default().to_owned();
        Self {
            code: text("code"),
            detail: text("detail"),
        }
    }

    /// Converts a node's gRPC error. A status from any other source is passed on unchanged.
    pub fn from_status(status: tonic::Status) -> anyhow::Error {
        match status.get_details_error_info() {
            Some(info) => anyhow::Error::new(Self {
                code: info.reason.to_lowercase(),
                detail: status.message().to_owned(),
            }),
            None => status.into(),
        }
    }
}
