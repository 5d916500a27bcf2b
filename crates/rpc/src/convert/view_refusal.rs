//! Conversions for the reasons why the metadata group rejects a command.

use fanfare_core::id::ShardId;
use fanfare_core::rule::{BadRule, Definition};
use fanfare_core::view::Refusal;

use super::wire::Wire;
use super::{Malformed, required};
use crate::pb::peer as pb;
use crate::pb::peer::view_refusal::Kind;

impl Wire<Option<u32>> for ShardId {
    fn to_wire(&self) -> Option<u32> {
        Some(self.0)
    }

    fn from_wire(raw: Option<u32>) -> Result<Self, Malformed> {
        required(raw, "").map(Self)
    }
}

/// Generates the conversions from rows of `Variant = Kind { field: message_field }`. All other
/// fields of the message are zero.
macro_rules! refusals {
    ($($name:ident = $kind:ident { $($field:ident: $part:ident),* })*) => {
        impl Wire<pb::ViewRefusal> for Refusal {
            fn to_wire(&self) -> pb::ViewRefusal {
                match self {
                    $(Self::$name { $($field),* } => pb::ViewRefusal {
                        kind: Kind::$kind.into(),
                        $($part: $field.to_wire(),)*
                        ..Default::default()
                    },)*
                    Self::BadRule(BadRule { rule, low, high }) => pb::ViewRefusal {
                        kind: Kind::BadRule.into(),
                        rule: (*rule).to_owned(),
                        low: *low,
                        high: *high,
                        ..Default::default()
                    },
                }
            }

            fn from_wire(raw: pb::ViewRefusal) -> Result<Self, Malformed> {
                Ok(match Kind::try_from(raw.kind) {
                    $(Ok(Kind::$kind) => Self::$name {
                        $($field: Wire::from_field(raw.$part, concat!("refused.", stringify!($part)))?),*
                    },)*
                    Ok(Kind::BadRule) => {
                        let rule = Definition::named(&raw.rule).map(|rule| rule.name);
                        let (rule, low, high) = (rule.unwrap_or("rules"), raw.low, raw.high);
                        Self::BadRule(BadRule { rule, low, high })
                    }
                    Ok(Kind::Unspecified) | Err(_) => return Err(Malformed::unknown("refused.kind")),
                })
            }
        }
    };
}

refusals! {
    NotBootstrapped = NotBootstrapped {}
    Bootstrapped = Bootstrapped { cluster: id }
    BadBootstrap = BadBootstrap {}
    BadNode = BadNode {}
    TooManyNodes = TooManyNodes {}
    UnknownNode = UnknownNode { node: node }
    NodeGone = NodeGone { node: node }
    NameTaken = NameTaken { node: node }
    WrongDisk = WrongDisk { node: node, recorded: id }
    DataLoss = DataLoss { node: node }
    OldGeneration = OldGeneration { node: node, recorded: number }
    BinaryTooOld = BinaryTooOld { level: number }
    LevelNotAbove = LevelNotAbove { level: number }
    NodeBelow = NodeBelow { node: node, level: number }
    LevelBelow = LevelBelow { needs: number, level: low }
    NoMajority = NoMajority { shard: shard }
    TooFewNodes = TooFewNodes { shard: shard, replicas: low, nodes: high }
    BadSuccessor = BadHeir { node: node }
    StalePlan = StalePlan { version: number }
    BadPlacement = BadPlacement { shard: shard }
    NotBegun = NotBegun { shard: shard }
    UnknownShard = UnknownShard { shard: shard }
    RulesFull = RulesFull {}
    NoSuchRule = NoSuchRule {}
    BadKey = BadKey {}
    KeyExists = KeyExists {}
    NoSuchKey = NoSuchKey {}
    KeysFull = KeysFull {}
    BadSubject = BadSubject {}
    RevokedFull = RevokedFull {}
    BadHook = BadHook {}
    HookExists = HookExists {}
    NoSuchHook = NoSuchHook {}
    HooksFull = HooksFull {}
    BadQuota = BadQuota {}
    NestedQuota = NestedQuota { other: pattern }
    QuotasFull = QuotasFull {}
    NoSuchQuota = NoSuchQuota {}
    NoSuchTenant = NoSuchTenant {}
    ShardMissing = ShardMissing { shard: shard }
    Scratch = Scratch {}
}
