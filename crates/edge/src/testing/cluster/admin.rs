//! Topic commands, which keep only the rules of each topic.

use fanfare_core::rule::Rules;
use fanfare_rpc::topics::TopicInfo;

use super::*;

impl Inner {
    pub(super) fn administer(
        &mut self,
        shard: ShardId,
        command: TopicCommand,
    ) -> Result<Vec<TopicRow>, ReadError> {
        let info = |(name, rules): (&TopicName, &RuleLayer)| {
            let mut row = TopicRow::from(TopicInfo {
                name: name.clone(),
                class: Class::Durable,
                epoch: fanfare_core::position::Epoch(1),
                start: Position::new(1, 1),
                head: Position::new(1, 0),
                bytes: 0,
                rules: rules.over(&Rules::default()),
            });
            row.own = rules.clone();
            row
        };
        Ok(match command {
            TopicCommand::Create { name, rules } => {
                let have = self
                    .topics
                    .entry(name.clone())
                    .or_insert_with(|| rules.clone());
                if *have != rules {
                    let refusal = Refusal::new(Code::TopicExists, "with other rules");
                    return Err(ReadError::Refused(refusal));
                }
                vec![info((&name, &rules))]
            }
            TopicCommand::SetOwn { name, rules, whole } => {
                let refused = || ReadError::Refused(Refusal::new(Code::TopicNotFound, "none"));
                let own = self.topics.get_mut(&name).ok_or_else(refused)?;
                *own = match whole {
                    true => rules,
                    false => rules.with(own),
                };
                vec![info((&name, own))]
            }
            TopicCommand::Delete { name, .. } => {
                self.topics.remove(&name);
                Vec::new()
            }
            TopicCommand::Trim { .. }
            | TopicCommand::DeleteForgotten { .. }
            | TopicCommand::KeepOpen { .. } => Vec::new(),
            TopicCommand::Get { name } => self
                .topics
                .get_key_value(&name)
                .map(info)
                .into_iter()
                .collect(),
            TopicCommand::List { after, limit, .. } => {
                let here = self
                    .topics
                    .iter()
                    .filter(|(name, _)| name.shard(2) == shard);
                let here =
                    here.filter(|(name, _)| after.as_ref().is_none_or(|after| *name > after));
                here.take(limit as usize).map(info).collect()
            }
        })
    }

    /// Pretends that each affected topic loses two messages.
    pub(super) fn preview(&self, shard: ShardId, change: &Preview) -> RuleImpact {
        let here = self.topics.keys().filter(|name| name.shard(2) == shard);
        let concerned = here.filter(|name| match change {
            Preview::Rules(change) => change.concerns(name),
            Preview::Defaults(_) => true,
        });
        let topics = concerned.count() as u64;
        RuleImpact {
            topics,
            others: 0,
            losing: topics,
            messages: 2 * topics,
        }
    }
}
