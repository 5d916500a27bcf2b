//! Repairs a group that has lost its majority: reports the surviving copies and, if the operator
//! accepts data loss, recreates the group from the best one. `core` decides which that is.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::receipt::Refusal;
use fanfare_core::repair::{Findings, Verdict, assess};
use fanfare_core::view::{self, Command, Outcome};
use fanfare_rpc::public::{Repair, RepairRequest};

use super::changes::{find_node, record};
use super::storage::StorageAdmin;
use super::{propose_error, wait_for_version};

/// Maximum number of attempts, because the view may change while copies are compared.
const MAX_ATTEMPTS: u32 = 5;
/// How long to recheck a group that still appears to have a leader. A leader notices the loss of
/// its majority within an election timeout, and its node reports that within a second.
const LEADER_LOSS_TIMEOUT: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

fn repair_report(findings: Findings, done: bool) -> Repair {
    Repair { findings, done }
}

impl StorageAdmin {
    /// Inspects a group, and recreates it if that is possible and the request accepts data loss.
    pub(super) async fn inspect_and_repair(
        &self,
        request: RepairRequest,
    ) -> Result<Repair, Refusal> {
        let view = self.handle.newest_view();
        if let Some(shard) = request.shard.filter(|shard| view.shard(*shard).is_none()) {
            let why = format!("there is no shard {shard}");
            return Err(Refusal::new(Code::InvalidArgument, why).field("shard"));
        }
        // The same command must still work after some of its nodes have been removed.
        let is_removed = |name: &str| {
            view.node_named(name).is_none() && view.nodes.values().any(|node| node.name == name)
        };
        let lost = request.lost.iter().filter(|name| !is_removed(name));
        let lost = lost.map(|name| Ok(find_node(&view, name, "lost")?.id));
        let lost: BTreeSet<NodeId> = lost.collect::<Result<_, Refusal>>()?;
        let findings = self.findings(request.shard, &lost).await?;
        let own = self.handle.identity().node;
        match (&findings.verdict, request.shard) {
            (Verdict::Ready { .. }, Some(shard)) if request.accept_data_loss => {
                self.repair_shard(shard, &lost).await
            }
            // Once its nodes are given up, the shard can be loaded from a snapshot or started empty.
            (Verdict::NoCopy, Some(_)) if request.accept_data_loss => {
                self.give_up(&lost).await?;
                Ok(repair_report(findings, false))
            }
            // The metadata can only be repaired on the node that has the best copy, which the
            // findings name.
            (Verdict::Ready { node, replica }, None)
                if request.accept_data_loss && *node == own =>
            {
                let repaired = self.handle.repair_meta(lost).await;
                repaired.map_err(|error| {
                    let why = format!("{:#}", anyhow::Error::from(error));
                    Refusal::new(Code::Internal, why)
                })?;
                tracing::warn!(from = %replica, "an operator accepted the loss of metadata");
                Ok(repair_report(findings, true))
            }
            _ => Ok(repair_report(findings, false)),
        }
    }

    /// Inspects the group until the result is conclusive or `LEADER_LOSS_TIMEOUT` has passed. Right
    /// after a group has lost its majority, its leader does not know that yet.
    async fn findings(
        &self,
        shard: Option<ShardId>,
        lost: &BTreeSet<NodeId>,
    ) -> Result<Findings, Refusal> {
        let mut found = self.inspect(shard, lost).await?;
        let recheck = async {
            while found.needs_another_survey() {
                tokio::time::sleep(RECHECK_INTERVAL).await;
                found = self.inspect(shard, lost).await?;
            }
            Ok(())
        };
        match tokio::time::timeout(LEADER_LOSS_TIMEOUT, recheck).await {
            Ok(Err(refusal)) => Err(refusal),
            Ok(Ok(())) | Err(_) => Ok(found),
        }
    }

    /// Inspects the group once. Fails if a node that is declared lost responds.
    async fn inspect(
        &self,
        shard: Option<ShardId>,
        lost: &BTreeSet<NodeId>,
    ) -> Result<Findings, Refusal> {
        let responses = self.handle.survey().await;
        let view = self.handle.newest_view();
        if let Some(node) = lost.iter().find(|node| responses.contains_key(node)) {
            let name = view.nodes.get(node).map_or("", |row| row.name.as_str());
            let why = format!("node {name} responds: it is not lost");
            return Err(Refusal::new(Code::InvalidArgument, why).field("lost"));
        }
        Ok(assess(&view, shard, &responses, lost))
    }

    async fn give_up(&self, lost: &BTreeSet<NodeId>) -> Result<(), Refusal> {
        let view = self.handle.view().borrow().clone();
        for &node in lost.iter().filter(|id| view.may_have_data(**id)) {
            record(&self.handle, Command::RecordDataLoss { node }).await?;
        }
        Ok(())
    }

    async fn repair_shard(
        &self,
        shard: ShardId,
        lost: &BTreeSet<NodeId>,
    ) -> Result<Repair, Refusal> {
        // Record the lost nodes first, so that none of them can rejoin the old group.
        self.give_up(lost).await?;
        for _ in 0..MAX_ATTEMPTS {
            let base = self.handle.view().borrow().version;
            let findings = self.findings(Some(shard), lost).await?;
            let Verdict::Ready { node, replica } = findings.verdict else {
                return Ok(repair_report(findings, false));
            };
            let command = Command::RepairShard {
                base,
                shard,
                node,
                from: replica,
            };
            match self.handle.propose(&command).await.map_err(propose_error)? {
                Outcome::Done { version } | Outcome::Added { version, .. } => {
                    wait_for_version(self.handle.view(), version).await;
                    tracing::warn!(%shard, %node, from = %replica, "an operator accepted the loss of data");
                    return Ok(repair_report(findings, true));
                }
                Outcome::Refused(view::Refusal::StalePlan { .. }) => {}
                Outcome::Refused(why) => {
                    return Err(Refusal::new(Code::InvalidArgument, why.to_string()));
                }
            }
        }
        let why = "the cluster is changing too fast to compare copies: try again";
        Err(Refusal::new(Code::NotReady, why).retry_after(1_000))
    }
}
