//! Records changes of the topic rules, and waits until the shards have applied them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{CreatePolicy, PatternRules, RuleLayer};
use fanfare_core::view::{Command, View};
use fanfare_edge::topics::RuleProposer;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse};
use fanfare_rpc::public::Reply;
use futures_util::future::FutureExt as _;

use super::changes;
use super::inspector::{Inspector, TIMEOUT};
use super::metadata::MetadataAccess;

/// The nodes are not asked again after this time. The last attempt still ends before a gRPC client
/// gives up.
const RULES_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Proposes rules to the metadata group.
pub(crate) struct Rules {
    handle: Arc<dyn MetadataAccess>,
    inspector: Arc<Inspector>,
    /// The version of the view that has the last change made through this node.
    recorded: Arc<AtomicU64>,
}

impl RuleProposer for Rules {
    fn put(&self, pattern: TopicPattern, rules: PatternRules) -> Reply<()> {
        // Use the older command where possible, so that older binaries can read it.
        let put = match rules.level() > 1 {
            true => Command::PutPattern { pattern, rules },
            false => Command::PutRule {
                pattern,
                rules: rules.rules,
            },
        };
        self.record(put)
    }

    fn delete(&self, pattern: TopicPattern) -> Reply<()> {
        self.record(Command::DeleteRule { pattern })
    }

    fn set_defaults(&self, rules: RuleLayer) -> Reply<()> {
        self.record(Command::SetDefaults { rules })
    }

    fn await_rules(&self) -> Reply<()> {
        let view = Arc::clone(&self.handle.view().borrow());
        let is_current = view.version >= self.recorded.load(Ordering::Relaxed);
        let inspector = Arc::clone(&self.inspector);
        async move {
            if !is_current {
                return Err(not_in_effect("this node has not received them yet"));
            }
            await_shards(&inspector, &view).await
        }
        .boxed()
    }

    fn set_create_policy(&self, create: CreatePolicy) -> Reply<()> {
        let max_topics = self.handle.view().borrow().rules.max_topics;
        self.record(Command::SetCreatePolicy { create, max_topics })
    }
}

impl Rules {
    pub(crate) fn new(handle: Arc<dyn MetadataAccess>, inspector: Arc<Inspector>) -> Self {
        Self {
            handle,
            inspector,
            recorded: Arc::default(),
        }
    }

    fn record(&self, command: Command) -> Reply<()> {
        let (handle, recorded) = (self.handle.clone(), Arc::clone(&self.recorded));
        async move {
            let version = changes::record(&*handle, command).await?;
            recorded.fetch_max(version, Ordering::Relaxed);
            Ok(())
        }
        .boxed()
    }
}

/// Waits until a replica of each shard has applied the view's rules. They are committed then, and
/// precede every later message, so a node that is late or down does not matter.
async fn await_shards(inspector: &Inspector, view: &View) -> Result<(), Refusal> {
    let end = inspector.clock.now() + RULES_TIMEOUT;
    let mut missing: BTreeSet<ShardId> = view.shards.iter().map(|row| row.id).collect();
    let request = |_| NodeRequest::AwaitRules(view.rules.version);
    loop {
        for (node, (_, response)) in inspector.ask_all(TIMEOUT, request).await {
            if let NodeResponse::Rules(applied) = &response {
                missing.retain(|shard| !applied.shards.contains(shard));
            } else if response == NodeResponse::Done {
                // A node of an older release reports no more than that it has waited.
                missing.retain(|shard| {
                    (view.shard(*shard)).is_some_and(|row| row.replica_on(node).is_none())
                });
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        if inspector.clock.now() >= end {
            let shards = Vec::from_iter(missing.iter().map(|shard| shard.0.to_string()));
            let why = format!("these shards have not applied them: {}", shards.join(", "));
            return Err(not_in_effect(&why));
        }
        inspector.clock.sleep(RETRY_DELAY).await;
    }
}

fn not_in_effect(why: &str) -> Refusal {
    let why = format!(
        "the rules are recorded, but not in effect yet, because {why}. Repeat this to keep waiting; if \
         it continues, check `fanfare cluster status`"
    );
    Refusal::new(Code::NotReady, why).retry_after(1_000)
}
