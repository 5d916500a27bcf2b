//! Implements `fanfare.v1.TopicAdmin`.
//!
//! Commands for a topic run on the leader of its shard. Rules for patterns belong to the cluster,
//! and are proposed through a [`RuleProposer`].

mod defaults;
mod limits;
mod listing;
mod pattern_change;

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::level::OWN_RULES;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::{Epoch, Position};
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{Class, CreatePolicy, PatternRules, RuleLayer, Rules};
use fanfare_core::rule_change::{Dropped, RuleEffects, RuleOptions};
use fanfare_core::shard::{RuleChange, RuleReport};
use fanfare_host::within;
use fanfare_rpc::peer::Peer;
use fanfare_rpc::public::Reply;
use fanfare_rpc::public::{Caller, ListTopics, TopicAdmin};
use fanfare_rpc::topics::{Deletion, Preview, TopicCommand, TopicList, TopicRow};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;

use crate::audit::{AdminGate, DeleteGate, Operator};
use crate::deletion::{delete_messages, delete_topic, trim};
use crate::directory::no_shards;
use crate::leader_call::{at_leader, no_leader, outcome_unknown};
use crate::level::require_level;
use crate::state::EdgeState;
pub use defaults::DefaultRules;

/// How long a change waits to learn its impact for the audit log and the response.
const IMPACT_TIMEOUT: Duration = Duration::from_secs(1);

/// Proposes changes to the cluster's rules.
pub trait RuleProposer: Send + Sync + 'static {
    /// Sets the rules of a pattern, and completes once the change is committed.
    fn put(&self, pattern: TopicPattern, rules: PatternRules) -> Reply<()>;

    /// Deletes the rules of a pattern. It is not an error if there are none.
    fn delete(&self, pattern: TopicPattern) -> Reply<()>;

    /// Changes those defaults that are set in `rules`, and completes once the change is committed.
    fn set_defaults(&self, rules: RuleLayer) -> Reply<()>;

    /// Waits until all shards use the current rules, or fails with those that do not.
    fn await_rules(&self) -> Reply<()>;

    /// Sets the create policy, and completes once the change is committed.
    fn set_create_policy(&self, policy: CreatePolicy) -> Reply<()>;
}

/// The `TopicAdmin` service of this edge.
#[derive(Clone)]
pub(crate) struct Topics {
    pub(crate) state: Arc<EdgeState>,
    pub(crate) gate: AdminGate,
    pub(crate) delete_gate: DeleteGate,
    pub(crate) rules: Arc<dyn RuleProposer>,
}

impl Topics {
    /// Runs an operation, unless the gate refuses its caller.
    fn run<T, F>(
        &self,
        caller: Caller,
        operation: impl FnOnce(Self, Operator) -> F + Send + 'static,
    ) -> Reply<T>
    where
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        let topics = self.clone();
        async move {
            let operator = (topics.gate)(&caller)?;
            operation(topics, operator).await
        }
        .boxed()
    }

    /// Refuses rules that are invalid, or that retain more than a shard's share of history. `name`
    /// selects the shard if the rules are for one topic, and `class` is that of their topics.
    fn check(
        &self,
        name: Option<&TopicName>,
        class: Class,
        rules: &PatternRules,
    ) -> Result<(), Refusal> {
        limits::check(&self.state.deps.view.borrow(), name, class, rules)
    }

    /// Returns the rules of a durable topic for which no pattern sets any.
    fn current_defaults(&self) -> Result<Rules, Refusal> {
        let view = self.state.deps.view.borrow();
        match view.is_bootstrapped() {
            true => Ok(view.rules.over_defaults(&RuleLayer::default())),
            false => Err(no_shards()),
        }
    }

    fn check_defaults(&self, rules: &RuleLayer) -> Result<(), Refusal> {
        limits::check_defaults(&self.state.deps.view.borrow(), rules)
    }

    /// Refuses to change a topic's own rules while a node may run a release that cannot apply that.
    fn check_level(&self) -> Result<(), Refusal> {
        let what = "the rules that a topic was created with can only be changed";
        require_level(&self.state.deps.view.borrow(), OWN_RULES, what)
    }

    /// Runs a command on the leader of the topic's shard.
    async fn of_topic(
        self,
        name: TopicName,
        command: TopicCommand,
    ) -> Result<Vec<TopicRow>, Refusal> {
        let Some(shard) = self.state.directory.shard_of(&name) else {
            return Err(no_shards());
        };
        let result = run_at_leader(&self.state, shard, command).await;
        result.map_err(|refusal| refusal.topic(name))
    }

    /// Returns the impact that a change of rules would have on existing topics.
    async fn preview(&self, change: &Preview) -> Result<RuleReport, Refusal> {
        Ok(total(&self.preview_shards(change).await?))
    }

    /// Like [`preview`](Self::preview), for each shard that the change concerns.
    async fn preview_shards(&self, change: &Preview) -> Result<Vec<RuleReport>, Refusal> {
        let directory = &self.state.directory;
        let topic = match change {
            Preview::Rules(change) => change.topic(),
            Preview::Defaults(_) => None,
        };
        let shards = match topic {
            Some(topic) => directory.shard_of(&topic).into_iter().collect(),
            None => directory.shards(),
        };
        if shards.is_empty() {
            return Err(no_shards());
        }
        let calls = shards.into_iter().map(|shard| {
            let ask = move |peer: Arc<dyn Peer>| peer.preview(shard, change.clone());
            at_leader(&self.state, shard, ask, no_leader)
        });
        try_join_all(calls).await
    }

    /// Describes the impact of a change for the audit log, if it can be determined quickly.
    async fn touches(&self, change: &Preview) -> String {
        let impact = within(
            &*self.state.deps.clock,
            IMPACT_TIMEOUT,
            self.preview(change),
        )
        .await;
        describe(impact.and_then(Result::ok))
    }

    async fn one(self, name: TopicName, command: TopicCommand) -> Result<TopicRow, Refusal> {
        let mut rows = self.of_topic(name, command).await?;
        rows.pop()
            .ok_or_else(|| Refusal::new(Code::TopicNotFound, "no such topic"))
    }
}

fn total(shards: &[RuleReport]) -> RuleReport {
    let mut all = RuleReport::default();
    for impact in shards {
        all += *impact;
    }
    all
}

/// Describes the impact of a change for the audit log.
fn describe(report: Option<RuleReport>) -> String {
    let Some(RuleReport { impact, effects }) = report else {
        return "not known".to_owned();
    };
    let (topics, messages, losing) = (impact.topics, impact.messages, impact.losing);
    let mut text = format!("{topics} topics; {messages} messages of {losing} dropped");
    if !effects.is_empty() {
        text += &format!("; {effects}");
    }
    text
}

async fn run_at_leader(
    state: &EdgeState,
    shard: ShardId,
    command: TopicCommand,
) -> Result<Vec<TopicRow>, Refusal> {
    let ask = |peer: Arc<dyn Peer>| peer.topics(shard, command.clone());
    at_leader(state, shard, ask, || no_response(&command)).await
}

/// Returns the refusal for a command that timed out. A change may still be committed.
fn no_response(command: &TopicCommand) -> Refusal {
    match command {
        TopicCommand::Create { .. }
        | TopicCommand::SetOwn { .. }
        | TopicCommand::Trim { .. }
        | TopicCommand::Delete { .. } => outcome_unknown(),
        TopicCommand::Get { .. }
        | TopicCommand::List { .. }
        | TopicCommand::DeleteForgotten { .. }
        | TopicCommand::KeepOpen { .. } => no_leader(),
    }
}

impl TopicAdmin for Topics {
    fn create(&self, caller: Caller, name: TopicName, rules: RuleLayer) -> Reply<TopicRow> {
        self.run(caller, move |topics, operator| async move {
            if name.is_system() {
                let why = "topics that begin with `$` are reserved for the system";
                return Err(Refusal::new(Code::InvalidTopic, why).field("name"));
            }
            let view = Arc::clone(&topics.state.deps.view.borrow());
            let class = view.rules.resolve(&name, &rules).class;
            topics.check(Some(&name), class, &rules.clone().into())?;
            let own = PatternRules::from(rules.clone());
            let command = TopicCommand::Create {
                name: name.clone(),
                rules,
            };
            let state = Arc::clone(&topics.state);
            let made = topics.one(name.clone(), command).await;
            if let Err(refusal) = &made {
                state.deps.metrics.quota_refusals.note(refusal);
            }
            operator.log_action("topic created", &name, &own, &made);
            made
        })
    }

    fn get(&self, caller: Caller, name: TopicName) -> Reply<TopicRow> {
        self.run(caller, move |topics, _| async move {
            topics.one(name.clone(), TopicCommand::Get { name }).await
        })
    }

    fn list(&self, caller: Caller, request: ListTopics) -> Reply<TopicList> {
        self.run(caller, move |topics, _| async move {
            listing::list(&topics, request).await
        })
    }

    fn delete(&self, caller: Caller, name: TopicName, epoch: Option<Epoch>) -> Reply<()> {
        let topics = self.clone();
        async move {
            let operator = (topics.delete_gate)(&caller, &name)?;
            delete_topic(&topics.state, &operator, name, epoch).await
        }
        .boxed()
    }

    fn delete_messages(
        &self,
        caller: Caller,
        topic: TopicName,
        positions: Vec<Position>,
        announce: bool,
    ) -> Reply<u64> {
        let topics = self.clone();
        async move {
            let operator = (topics.delete_gate)(&caller, &topic)?;
            let deletion = Deletion::new(topic, &positions, announce, "positions")?;
            delete_messages(&topics.state, &operator, deletion).await
        }
        .boxed()
    }

    fn trim(&self, caller: Caller, topic: TopicName, through: Position) -> Reply<()> {
        let topics = self.clone();
        async move {
            let operator = (topics.delete_gate)(&caller, &topic)?;
            trim(&topics.state, &operator, topic, through).await
        }
        .boxed()
    }

    fn set_rules(
        &self,
        caller: Caller,
        name: TopicName,
        rules: RuleLayer,
        whole: bool,
    ) -> Reply<TopicRow> {
        self.run(caller, move |topics, operator| async move {
            // The limit of `retain_bytes` depends on the class, which only the leader knows.
            let class = match rules.retain_bytes {
                Some(_) => {
                    let get = TopicCommand::Get { name: name.clone() };
                    topics.clone().one(name.clone(), get).await?.info.class
                }
                None => Class::Durable,
            };
            topics.check(Some(&name), class, &rules.clone().into())?;
            topics.check_level()?;
            let change = RuleChange::Own {
                topic: name.clone(),
                own: rules.clone(),
                whole,
            };
            let touched = topics.touches(&Preview::Rules(change)).await;
            let command = TopicCommand::SetOwn {
                name: name.clone(),
                rules,
                whole,
            };
            let changed = topics.one(name.clone(), command).await;
            let own = changed.as_ref().map(|row| row.own.clone());
            let own = PatternRules::from(own.unwrap_or_default());
            let what = format!("{name}: {own}");
            operator.log_action("rules of a topic set", &what, &touched, &changed);
            changed
        })
    }

    fn weigh_rules(&self, caller: Caller, change: Preview) -> Reply<RuleReport> {
        self.run(caller, move |topics, _| async move {
            if let Preview::Defaults(rules) = &change {
                topics.check_defaults(rules)?;
            }
            topics.preview(&change).await
        })
    }

    fn change_rule(
        &self,
        caller: Caller,
        pattern: TopicPattern,
        rules: Option<PatternRules>,
        options: RuleOptions,
    ) -> Reply<(Dropped, RuleEffects)> {
        self.run(caller, move |topics, operator| async move {
            pattern_change::run(&topics, &operator, pattern, rules, options).await
        })
    }

    fn defaults(&self, caller: Caller) -> Reply<Rules> {
        self.run(caller, |topics, _| async move { topics.current_defaults() })
    }

    fn set_defaults(&self, caller: Caller, rules: RuleLayer) -> Reply<Rules> {
        self.run(caller, move |topics, operator| async move {
            topics.check_defaults(&rules)?;
            let touched = topics.touches(&Preview::Defaults(rules.clone())).await;
            let set = topics.rules.set_defaults(rules.clone()).await;
            let what = PatternRules::from(rules.clone());
            operator.log_action("default rules set", &what, &touched, &set);
            set?;
            // This node's view may not have the change yet.
            Ok(rules.over(&topics.current_defaults()?))
        })
    }

    fn await_rules(&self, caller: Caller) -> Reply<()> {
        self.run(caller, |topics, _| topics.rules.await_rules())
    }

    fn check_rule(&self, caller: Caller, rules: PatternRules) -> Reply<()> {
        self.run(caller, move |topics, _| async move {
            topics.check(None, rules.rules.class.unwrap_or_default(), &rules)
        })
    }

    fn create_policy(&self, caller: Caller, new: Option<CreatePolicy>) -> Reply<CreatePolicy> {
        self.run(caller, move |topics, operator| async move {
            let view = Arc::clone(&topics.state.deps.view.borrow());
            if !view.is_bootstrapped() {
                return Err(no_shards());
            }
            let Some(policy) = new else {
                return Ok(view.rules.create);
            };
            let set = topics.rules.set_create_policy(policy).await;
            let touched = "topics that do not exist yet";
            operator.log_action("create policy set", &policy.as_str(), &touched, &set);
            set?;
            topics.rules.await_rules().await.map(|()| policy)
        })
    }

    fn list_rules(&self, caller: Caller) -> Reply<Vec<(TopicPattern, PatternRules)>> {
        let rules = (self.gate)(&caller).and_then(|_| {
            let view = self.state.deps.view.borrow();
            if !view.is_bootstrapped() {
                return Err(no_shards());
            }
            let pattern_rows = view.rules.patterns();
            let pattern_rows = pattern_rows.map(|(pattern, rules)| (pattern.clone(), rules));
            Ok(pattern_rows.collect())
        });
        std::future::ready(rules).boxed()
    }
}

#[cfg(test)]
mod tests;
