//! Conversions for the commands that change the view.

use fanfare_core::name::TopicPattern;
use fanfare_core::quota::Quota;
use fanfare_core::rule::{CreatePolicy, PatternRules, RuleLayer};
use fanfare_core::view::{Bootstrap, Command, NewNode, Placement};

use crate::convert::rules::{rule, rule_to_pb};
use crate::convert::wire::{Wire, wire, wire_inner};
use crate::convert::{Malformed, required};
use crate::pb::stored as pb;
use crate::pb::stored::view_command as pbc;

wire! {
    NewNode = pb::NewNode { id, name, disk, level, addresses, zone }
    Placement = pb::Placement { shard, nodes, preferred }
    Bootstrap = pbc::Bootstrap { cluster, level, payload_limit, nodes, meta, shards }
    (CreatePolicy, u64) as (explicit, max_topics) = pbc::SetCreatePolicy { explicit, max_topics }
}

wire_inner! { required: RuleLayer = pb::RuleLayer, Quota = pb::Quota }

/// Generates the conversions for view commands. `fields` lists commands whose fields match their
/// message, `whole` those with a single value, and `pairs` those whose two values form one message.
macro_rules! commands {
    (
        fields { $($name:ident { $($field:ident),* })* }
        whole { $($whole:ident)* }
        pairs { $($pair:ident { $one:ident, $other:ident })* }
    ) => {
        impl From<&Command> for pb::ViewCommand {
            fn from(command: &Command) -> Self {
                let command = match command {
                    $(Command::$name { $($field),* } => pbc::Command::$name(pbc::$name {
                        $($field: $field.to_wire()),*
                    }),)*
                    $(Command::$whole(value) => pbc::Command::$whole(value.to_wire()),)*
                    $(Command::$pair { $one, $other } => {
                        pbc::Command::$pair(($one.clone(), $other.clone()).to_wire())
                    })*
                };
                Self { command: Some(command) }
            }
        }

        impl TryFrom<pb::ViewCommand> for Command {
            type Error = Malformed;

            fn try_from(pb::ViewCommand { command }: pb::ViewCommand) -> Result<Self, Malformed> {
                // A command from a newer feature level decodes as a missing one.
                Ok(match command.ok_or(Malformed::newer("command"))? {
                    $(pbc::Command::$name(pbc::$name { $($field),* }) => Self::$name {
                        $($field: Wire::from_field($field, stringify!($field))
                            .map_err(|bad: Malformed| bad.within(stringify!($name)))?),*
                    },)*
                    $(pbc::Command::$whole(raw) => Self::$whole(Wire::from_field(raw, stringify!($whole))?),)*
                    $(pbc::Command::$pair(raw) => {
                        let ($one, $other) = Wire::from_field(raw, stringify!($pair))?;
                        Self::$pair { $one, $other }
                    })*
                })
            }
        }
    };
}

commands! {
    fields {
        AddNode { name, disk, level, addresses, zone }
        NodeStarted { node, generation, disk, level, addresses }
        SetZone { node, generation, zone }
        Draining { node, generation }
        RemoveNode { node }
        Depart { node, successor }
        Stay { node }
        RepairShard { base, shard, node, from }
        Left { shard, replicas }
        MissDisk { node }
        RecordDataLoss { node }
        ReplicasLost { node, replicas }
        Place { base, rows }
        ShardBegun { shard }
        PutRule { pattern, rules }
        DeleteRule { pattern }
        SetDefaults { rules }
        SetLevel { level }
        SetBudget { node, generation, history }
        SetDiskBudget { node, generation, bytes }
        DeleteKey { name }
        LiftRevocation { subject }
        RecordSnapshot { started_ms, now_ms }
        Barrier {}
        RecordRepository { location }
        RecordVerified { started_ms }
        CreateHook { hook }
        ChangeHook { id, change }
        DeleteHook { id }
        PutQuota { quota, merge }
        DeleteQuota { pattern }
        AdoptCopy { after, seconds }
        ShardLoaded { shard }
        RecreateShards { base, seconds, homes }
        ReplicaLoaded { shard, replica }
        ShardRestored { shard, seconds }
        Resume {}
    }
    whole { Bootstrap Restore }
    pairs {
        PutPattern { pattern, rules }
        SetCreatePolicy { create, max_topics }
        PutKey { digest, key }
        Revoke { subject, row }
    }
}

impl Wire<pbc::PutPattern> for (TopicPattern, PatternRules) {
    fn to_wire(&self) -> pbc::PutPattern {
        let rule = Some(rule_to_pb(&self.0, &self.1));
        pbc::PutPattern { rule }
    }

    fn from_wire(pbc::PutPattern { rule: raw }: pbc::PutPattern) -> Result<Self, Malformed> {
        rule(required(raw, "rule")?)
    }
}
