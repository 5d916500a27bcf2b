//! What is wrong with a configuration, and where the value came from.

use std::fmt;

/// The layer that a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Default,
    /// The file's name, and the 1-based line in it.
    File {
        name: String,
        line: usize,
    },
    /// The variable's name.
    Environment(String),
    Flag,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { name, line } => write!(f, "{name}:{line}"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Flag => f.write_str("flag"),
        }
    }
}

/// One problem with a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The key as it is written in the file.
    pub key: String,
    /// What is wrong and what to do.
    pub what: String,
    /// Where the value came from.
    pub source: Source,
}

impl Problem {
    pub(super) fn new(key: &str, what: impl Into<String>) -> Self {
        Self {
            key: key.to_owned(),
            what: what.into(),
            source: Source::Default,
        }
    }

    pub(super) fn unknown(key: &str, nearest: Option<String>) -> Self {
        let hint = nearest
            .map(|n| format!(", did you mean `{n}`?"))
            .unwrap_or_default();
        Self::new(key, format!("unknown key{hint}"))
    }

    pub(super) fn misplaced(key: &str, meant: &str) -> Self {
        let place = match meant.rsplit_once('.') {
            Some((table, name)) => format!("Put `{name}` into the table `[{table}]`"),
            None => "Put that key before the first table".to_owned(),
        };
        let what = format!("unknown key, did you mean `{meant}`? {place}");
        Self::new(key, what)
    }
}

/// All problems with a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problems(pub Vec<Problem>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.len() {
            1 => f.write_str("the configuration has 1 problem")?,
            many => write!(f, "the configuration has {many} problems")?,
        }
        for problem in &self.0 {
            let Problem { key, what, source } = problem;
            match source {
                Source::Default => write!(f, "\n  `{key}`: {what}")?,
                Source::File { .. } | Source::Environment(_) | Source::Flag => {
                    write!(f, "\n  `{key}` ({source}): {what}")?;
                }
            }
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}
