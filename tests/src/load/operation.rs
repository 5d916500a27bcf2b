//! The planned operations of a run, and parsing of their list on the command line.

use std::fmt;
use std::str::FromStr;

/// One kind of planned operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// A new node joins and receives its share of the replicas.
    Join,
    /// A node hands over its leaderships and its sessions.
    Drain,
    /// A drained node hands over its replicas and leaves permanently.
    Remove,
    /// A node whose disk is wiped is replaced by a new one.
    Replace,
    /// Every shard's leadership goes to another replica, one after the other.
    Transfer,
    /// Every node is restarted gracefully, one at a time.
    Restart,
    /// A rolling restart from an older binary to the current one, after which the feature level is
    /// raised. It is not part of `all`, because it needs the older binary.
    Upgrade,
}

impl Operation {
    /// All operations, in an order in which each can follow the previous one.
    pub const ALL: [Self; 6] = [
        Self::Join,
        Self::Drain,
        Self::Remove,
        Self::Replace,
        Self::Transfer,
        Self::Restart,
    ];

    /// Returns the name of the operation.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Drain => "drain",
            Self::Remove => "remove",
            Self::Replace => "replace",
            Self::Transfer => "transfer",
            Self::Restart => "restart",
            Self::Upgrade => "upgrade",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Operations in the order in which they are carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operations(pub Vec<Operation>);

impl FromStr for Operations {
    type Err = String;

    fn from_str(raw: &str) -> Result<Self, String> {
        if raw == "all" {
            return Ok(Self(Operation::ALL.to_vec()));
        }
        let one = |name: &str| {
            let mut known = Operation::ALL.into_iter().chain([Operation::Upgrade]);
            let found = known.find(|o| o.as_str() == name);
            found.ok_or(format!("no such operation: {name}"))
        };
        raw.split(',').map(one).collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_keeps_its_order() {
        let list: Operations = "restart,join,restart".parse().unwrap();
        let restart = Operation::Restart;
        assert_eq!(list.0, [restart, Operation::Join, restart]);
    }

    #[test]
    fn all_is_expanded_and_an_unknown_operation_is_reported() {
        let all: Operations = "all".parse().unwrap();
        assert_eq!(all.0, Operation::ALL);
        let wrong = "drain,explode".parse::<Operations>();
        assert_eq!(wrong, Err("no such operation: explode".to_owned()));
    }
}
