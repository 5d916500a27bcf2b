//! Implements `fanfare.v1.TopicAdmin`.
//!
//! Commands for a topic run on the leader of its shard. Rules for patterns belong to the cluster,
//! and are proposed through a [`RuleProposer`].

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::budget;
use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::level::OWN_RULES;
use fanfare_core::link::ReadError;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Epoch;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{PatternRules, RuleLayer, size};
use fanfare_core::shard::{RuleChange, Toll};
use fanfare_host::within;
use fanfare_rpc::peer::Peer;
use fanfare_rpc::public::Reply;
use fanfare_rpc::public::{Caller, ListTopics, TopicAdmin};
use fanfare_rpc::topics::{TopicCommand, TopicRow};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, try_join_all};

use crate::audit::{AdminGate, Operator};
use crate::directory::no_shards;
use crate::state::EdgeState;

/// How long a command tries to find a leader that accepts it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before searching for a leader again.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// How long a change waits to learn its impact for the audit log.
const IMPACT_TIMEOUT: Duration = Duration::from_secs(1);

/// Proposes changes to the cluster's rules.
pub trait RuleProposer: Send + Sync + 'static {
    /// Sets the rules of a pattern, and completes once the change is committed.
    fn put(&self, pattern: TopicPattern, rules: PatternRules) -> Reply<()>;

    /// Deletes the rules of a pattern. It is not an error if there are none.
    fn delete(&self, pattern: TopicPattern) -> Reply<()>;
}

/// The `TopicAdmin` service of this edge.
#[derive(Clone)]
pub(crate) struct Topics {
    pub(crate) state: Arc<EdgeState>,
    pub(crate) gate: AdminGate,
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

    /// Refuses rules that are invalid, or that retain more than a shard's share of the history
    /// budget. `name` selects the shard if the rules are for one topic.
    fn check(&self, name: Option<&TopicName>, rules: &PatternRules) -> Result<(), Refusal> {
        let payload = self.state.publisher.payload_limit();
        rules
            .check(payload)
            .map_err(|bad| Refusal::new(Code::InvalidArgument, bad.to_string()).field(bad.rule))?;
        // A node that has not reported its budget yet imposes no limit.
        const UNREPORTED: u64 = u64::MAX;
        let view = self.state.deps.view.borrow();
        let shard = name.and_then(|name| view.shard_of(name));
        let share = match shard {
            Some(shard) => budget::share(&view, shard, UNREPORTED),
            None => budget::smallest_share(&view, UNREPORTED),
        };
        budget::fits(&rules.rules, share).map_err(|bad| {
            let why = format!(
                "`{}` must be at most {}: a shard's share of the nodes' budgets of history",
                bad.rule,
                size(bad.high)
            );
            Refusal::new(Code::InvalidArgument, why).field(bad.rule)
        })
    }

    /// Refuses to change a topic's own rules while a node may run a release that cannot apply that.
    fn check_level(&self) -> Result<(), Refusal> {
        let level = self.state.deps.view.borrow().level;
        if level >= OWN_RULES {
            return Ok(());
        }
        let why = format!(
            "the rules that a topic was created with can only be changed from feature level {OWN_RULES} on, \
             and the cluster is at {level}: `fanfare cluster upgrade` raises it once every node runs the new \
             version"
        );
        Err(Refusal::new(Code::InvalidArgument, why))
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
        let result = self.of_shard(shard, command).await;
        result.map_err(|refusal| refusal.topic(name))
    }

    async fn of_shard(
        &self,
        shard: ShardId,
        command: TopicCommand,
    ) -> Result<Vec<TopicRow>, Refusal> {
        let ask = |peer: Arc<dyn Peer>| peer.topics(shard, command.clone());
        let no_response = || no_response(&command);
        self.at_leader(shard, ask, no_response).await
    }

    /// Sends a request to the leader of a shard, following leader changes.
    async fn at_leader<T>(
        &self,
        shard: ShardId,
        ask: impl Fn(Arc<dyn Peer>) -> BoxFuture<'static, Result<T, ReadError>>,
        no_response: impl Fn() -> Refusal,
    ) -> Result<T, Refusal> {
        let clock = &self.state.deps.clock;
        let directory = &self.state.directory;
        let end = clock.now().saturating_add(LEADER_TIMEOUT);
        // The search comes first, because a former leader that hangs would accept the request and
        // never respond.
        let found = directory.seek(shard).await.and_then(|found| found.leader);
        let mut leader = found.or_else(|| directory.leader(shard));
        let mut first = true;
        while clock.now() < end {
            if let Some(peer) = leader.and_then(|node| directory.peer(node)) {
                let response = tokio::select! {
                    biased;
                    response = ask(peer) => response,
                    () = clock.sleep_until(end) => return Err(no_response()),
                };
                match response {
                    Ok(response) => return Ok(response),
                    Err(ReadError::Refused(refusal)) => return Err(refusal),
                    Err(ReadError::Reroute(redirect)) => {
                        directory.learn(shard, redirect);
                        let other = redirect.leader.filter(|_| first);
                        if other.is_some() && other != leader {
                            leader = other;
                            first = false;
                            continue;
                        }
                    }
                }
            }
            first = false;
            clock.sleep(RETRY_DELAY).await;
            leader = directory.seek(shard).await.and_then(|found| found.leader);
        }
        Err(no_leader())
    }

    /// Returns the impact that a change of rules would have on existing topics.
    async fn weigh(&self, change: &RuleChange) -> Result<Toll, Refusal> {
        let directory = &self.state.directory;
        let shards = match change.topic() {
            Some(topic) => directory.shard_of(&topic).into_iter().collect(),
            None => directory.shards(),
        };
        if shards.is_empty() {
            return Err(no_shards());
        }
        let calls = shards.into_iter().map(|shard| {
            let ask = move |peer: Arc<dyn Peer>| peer.weigh(shard, change.clone());
            self.at_leader(shard, ask, no_leader)
        });
        let mut all = Toll::default();
        for toll in try_join_all(calls).await? {
            all += toll;
        }
        Ok(all)
    }

    /// Describes the impact of a change for the audit log, if it can be determined quickly.
    async fn touches(&self, change: &RuleChange) -> String {
        let toll = within(&*self.state.deps.clock, IMPACT_TIMEOUT, self.weigh(change)).await;
        match toll.and_then(Result::ok) {
            Some(Toll {
                topics,
                losing,
                messages,
                ..
            }) => format!("{topics} topics; {messages} messages of {losing} dropped"),
            None => "not known".to_owned(),
        }
    }

    async fn one(self, name: TopicName, command: TopicCommand) -> Result<TopicRow, Refusal> {
        let mut rows = self.of_topic(name, command).await?;
        rows.pop()
            .ok_or_else(|| Refusal::new(Code::TopicNotFound, "no such topic"))
    }
}

fn no_leader() -> Refusal {
    let why = "this node finds no leader for the shard";
    Refusal::new(Code::NoQuorum, why).retry_after(1_000)
}

/// Returns the refusal for a command that timed out. A change may still be committed.
fn no_response(command: &TopicCommand) -> Refusal {
    match command {
        TopicCommand::Create { .. } | TopicCommand::SetOwn { .. } | TopicCommand::Delete { .. } => {
            let why = "the shard's leader did not respond in time: check the topic to see whether \
                       this was done";
            Refusal::new(Code::OutcomeUnknown, why).as_publish()
        }
        TopicCommand::Get { .. } | TopicCommand::List { .. } => no_leader(),
    }
}

impl TopicAdmin for Topics {
    fn create(&self, caller: Caller, name: TopicName, rules: RuleLayer) -> Reply<TopicRow> {
        self.run(caller, move |topics, operator| async move {
            if name.is_system() {
                let why = "topics that begin with `$` are reserved for the system";
                return Err(Refusal::new(Code::InvalidTopic, why).field("name"));
            }
            topics.check(Some(&name), &rules.clone().into())?;
            let own = PatternRules::from(rules.clone());
            let command = TopicCommand::Create {
                name: name.clone(),
                rules,
            };
            let made = topics.one(name.clone(), command).await;
            operator.log_action("topic created", &name, &own, &made);
            made
        })
    }

    fn get(&self, caller: Caller, name: TopicName) -> Reply<TopicRow> {
        self.run(caller, move |topics, _| async move {
            topics.one(name.clone(), TopicCommand::Get { name }).await
        })
    }

    fn list(
        &self,
        caller: Caller,
        ListTopics {
            pattern,
            after,
            limit,
        }: ListTopics,
    ) -> Reply<Vec<TopicRow>> {
        self.run(caller, move |topics, _| async move {
            let shards = topics.state.directory.shards();
            if shards.is_empty() {
                return Err(no_shards());
            }
            let command = TopicCommand::List {
                pattern,
                after,
                limit,
            };
            let pages = shards
                .into_iter()
                .map(|shard| topics.of_shard(shard, command.clone()));
            let mut rows: Vec<TopicRow> =
                try_join_all(pages).await?.into_iter().flatten().collect();
            rows.sort_by(|a, b| a.info.name.cmp(&b.info.name));
            rows.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
            Ok(rows)
        })
    }

    fn delete(&self, caller: Caller, name: TopicName, epoch: Option<Epoch>) -> Reply<()> {
        self.run(caller, move |topics, operator| async move {
            let get = TopicCommand::Get { name: name.clone() };
            let get = topics.clone().one(name.clone(), get);
            let held = within(&*topics.state.deps.clock, IMPACT_TIMEOUT, get).await;
            let command = TopicCommand::Delete {
                name: name.clone(),
                epoch,
            };
            let deleted = topics.of_topic(name.clone(), command).await.map(drop);
            let touched = held.and_then(Result::ok).map_or_else(
                || "not known".to_owned(),
                |row| format!("{} messages, up to {}", row.retained(), row.head),
            );
            operator.log_action("topic deleted", &name, &touched, &deleted);
            deleted
        })
    }

    fn set_rules(
        &self,
        caller: Caller,
        name: TopicName,
        rules: RuleLayer,
        whole: bool,
    ) -> Reply<TopicRow> {
        self.run(caller, move |topics, operator| async move {
            topics.check(Some(&name), &rules.clone().into())?;
            topics.check_level()?;
            let change = RuleChange::Own {
                topic: name.clone(),
                own: rules.clone(),
                whole,
            };
            let touched = topics.touches(&change).await;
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

    fn weigh_rules(&self, caller: Caller, change: RuleChange) -> Reply<Toll> {
        self.run(caller, move |topics, _| async move {
            topics.weigh(&change).await
        })
    }

    fn put_rule(&self, caller: Caller, pattern: TopicPattern, rules: PatternRules) -> Reply<()> {
        self.run(caller, move |topics, operator| async move {
            topics.check(None, &rules)?;
            let what = format!("{pattern}: {rules}");
            let change = RuleChange::Pattern(pattern.clone(), Some(rules.clone()));
            let touched = topics.touches(&change).await;
            let put = topics.rules.put(pattern, rules).await;
            operator.log_action("rules set", &what, &touched, &put);
            put
        })
    }

    fn delete_rule(&self, caller: Caller, pattern: TopicPattern) -> Reply<()> {
        self.run(caller, move |topics, operator| async move {
            let change = RuleChange::Pattern(pattern.clone(), None);
            let touched = topics.touches(&change).await;
            let deleted = topics.rules.delete(pattern.clone()).await;
            operator.log_action("rules forgotten", &pattern, &touched, &deleted);
            deleted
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
