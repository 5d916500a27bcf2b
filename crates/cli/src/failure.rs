//! The error type of all commands, with its messages and exit codes.

use std::fmt::Display;
use std::process::ExitCode;

use fanfare_client::{AdminError, Code};

/// The reason why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// The command ran, and its result is negative.
    Unsuccessful(String),
    /// Invalid usage or configuration.
    Usage(String),
    /// No node responded.
    Unreachable(String),
    /// A node rejected the request with this error code and detail.
    Refused {
        code: String,
        detail: String,
    },
    Interrupted,
}

impl Failure {
    /// Returns the exit code. Scripts depend on these values.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Unsuccessful(_) => 1,
            Self::Usage(_) => 2,
            Self::Unreachable(_) => 3,
            Self::Refused { .. } => 4,
            Self::Interrupted => 130,
        })
    }

    /// Returns the error message.
    pub fn text(&self) -> String {
        match self {
            Self::Unsuccessful(text) | Self::Usage(text) | Self::Unreachable(text) => text.clone(),
            Self::Refused { code, detail } => format!("refused: {code}: {detail}"),
            Self::Interrupted => "interrupted".to_owned(),
        }
    }
}

/// Converts the error from parsing an argument into a usage error that names `flag`.
pub fn or_usage_error<T>(flag: &str, read: Result<T, impl Display>) -> Result<T, Failure> {
    read.map_err(|why| Failure::Usage(format!("{flag}: {why}")))
}

/// Returns true if a node refused an admin call with this code.
pub fn is_refusal(error: &AdminError, code: Code) -> bool {
    matches!(error, AdminError::Refused(refusal) if refusal.problem.code.known() == Some(code))
}

/// A local I/O error (from a file or the runtime) counts as a usage error, because no node was
/// involved.
impl From<std::io::Error> for Failure {
    fn from(e: std::io::Error) -> Self {
        Self::Usage(e.to_string())
    }
}

impl From<anyhow::Error> for Failure {
    fn from(e: anyhow::Error) -> Self {
        Self::Unsuccessful(format!("{e:#}"))
    }
}

/// Returns the message of a usage error, and panics at any other result.
#[cfg(test)]
#[track_caller]
pub fn usage_error<T>(result: Result<T, Failure>) -> String {
    match result.map(drop) {
        Err(Failure::Usage(text)) => text,
        other => panic!("not a usage error: {other:?}"),
    }
}
