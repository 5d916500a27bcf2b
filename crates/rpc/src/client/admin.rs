//! Client methods for the admin services: topics, rules, the cluster, credentials and sessions.

mod hooks;
mod revocations;

use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::{Epoch, Position};
use fanfare_core::rule::{CreatePolicy, PatternRules, RuleLayer, Rules};
use fanfare_core::shard::{RuleChange, Toll};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::channel::MAX_MESSAGE;
use super::public::{PublicClient, await_response};
use crate::convert::Malformed;
use crate::convert::repair::repair;
use crate::convert::roster::clients_request_to_pb;
use crate::keys::{KeyRow, MadeKey, NewKey};
use crate::outbox::OutboxStatus;
use crate::pb::v1 as pb;
use crate::pb::v1::cluster_admin_client::ClusterAdminClient;
use crate::pb::v1::topic_admin_client::TopicAdminClient;
use crate::public::{Changed, ClusterChange, Repair, RepairRequest, Sample, Upgraded};
use crate::received::{CallError, Overview, Survey};
use crate::roster::{
    ClientOrder, ClientsPage, NodeCounts, SessionInfo, SessionsAsked, SessionsPage, Target,
};
use crate::storage::ScrubStatus;
use crate::topics::TopicRow;
use crate::trace::{ClusterTrace, TraceQuery};

/// The timeout for a repair. The server reads a whole copy before it responds.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);

fn own_to_pb(name: &TopicName, rules: RuleLayer, whole: bool) -> pb::SetRulesRequest {
    pb::SetRulesRequest {
        name: name.as_str().to_owned(),
        rules: Some(rules.into()),
        whole,
    }
}

fn put_to_pb(pattern: &TopicPattern, rules: &PatternRules) -> pb::PutRuleRequest {
    pb::PutRuleRequest {
        pattern: pattern.as_str().to_owned(),
        rules: Some(rules.into()),
    }
}

fn delete_to_pb(pattern: &TopicPattern) -> pb::DeleteRuleRequest {
    let pattern = pattern.as_str().to_owned();
    pb::DeleteRuleRequest { pattern }
}

impl PublicClient {
    fn topics(&self) -> TopicAdminClient<Channel> {
        TopicAdminClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE)
    }

    fn cluster(&self) -> ClusterAdminClient<Channel> {
        ClusterAdminClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE)
    }

    fn admin_request<T>(&self, body: T) -> Request<T> {
        let mut request = self.request(body);
        request.set_timeout(self.settings.long_timeout);
        request
    }

    /// Awaits the response to a request built by [`Self::admin_request`].
    async fn response<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, CallError> {
        await_response(self.settings.long_timeout, call).await
    }

    /// Awaits the response and converts it to a core type.
    async fn decoded<T, Raw>(
        &self,
        call: impl Future<Output = Result<Response<Raw>, Status>>,
    ) -> Result<T, CallError>
    where
        T: TryFrom<Raw, Error = Malformed>,
    {
        Ok(self.response(call).await?.try_into()?)
    }

    /// Creates a topic. Fails with `topic_exists` if it already exists with different rules.
    pub async fn create(&self, name: &TopicName, rules: RuleLayer) -> Result<TopicRow, CallError> {
        let call = self.admin_request(pb::CreateTopicRequest {
            name: name.as_str().to_owned(),
            rules: Some(rules.into()),
        });
        self.decoded(self.topics().create(call)).await
    }

    /// Describes a topic.
    pub async fn topic(&self, name: &TopicName) -> Result<TopicRow, CallError> {
        let name = name.as_str().to_owned();
        let call = self.admin_request(pb::GetTopicRequest { name });
        self.decoded(self.topics().get(call)).await
    }

    /// Returns a page of topics sorted by name, and the token for the next page.
    pub async fn list(
        &self,
        pattern: Option<&TopicPattern>,
        page_size: u32,
        page_token: String,
    ) -> Result<(Vec<TopicRow>, Option<String>), CallError> {
        let call = self.admin_request(pb::ListTopicsRequest {
            pattern: pattern.map_or("", TopicPattern::as_str).to_owned(),
            page_size,
            page_token,
        });
        let pb::ListTopicsResponse {
            topics,
            next_page_token,
        } = self.response(self.topics().list(call)).await?;
        let topics: Result<Vec<_>, _> = topics.into_iter().map(TopicRow::try_from).collect();
        let next = Some(next_page_token).filter(|token| !token.is_empty());
        Ok((topics?, next))
    }

    /// Deletes a topic. If `epoch` is given, the topic must be in that epoch.
    pub async fn delete(&self, name: &TopicName, epoch: Option<Epoch>) -> Result<(), CallError> {
        let call = self.admin_request(pb::DeleteTopicRequest {
            name: name.as_str().to_owned(),
            epoch: epoch.map(|Epoch(epoch)| epoch),
        });
        self.response(self.topics().delete(call)).await.map(drop)
    }

    /// Deletes messages of a topic, and returns how many were newly deleted.
    pub async fn delete_messages(
        &self,
        topic: &TopicName,
        positions: &[Position],
        announce: bool,
    ) -> Result<u64, CallError> {
        let call = self.admin_request(pb::DeleteMessageRequest {
            topic: topic.as_str().to_owned(),
            positions: positions.iter().copied().map(Into::into).collect(),
            announce,
        });
        let response = self.response(self.topics().delete_message(call)).await?;
        Ok(response.deleted)
    }

    /// Changes a topic's own rules. With `whole`, replaces all of them, and otherwise only those
    /// that are set in `rules`.
    pub async fn set_rules(
        &self,
        name: &TopicName,
        rules: RuleLayer,
        whole: bool,
    ) -> Result<TopicRow, CallError> {
        let call = self.admin_request(own_to_pb(name, rules, whole));
        self.decoded(self.topics().set_rules(call)).await
    }

    /// Returns the impact of a rule change without applying it.
    pub async fn weigh_rules(&self, change: RuleChange) -> Result<Toll, CallError> {
        use pb::weigh_rules_request::Change;
        let change = Some(match change {
            RuleChange::Pattern(pattern, Some(rules)) => Change::Put(put_to_pb(&pattern, &rules)),
            RuleChange::Pattern(pattern, None) => Change::Delete(delete_to_pb(&pattern)),
            RuleChange::Own { topic, own, whole } => Change::Set(own_to_pb(&topic, own, whole)),
        });
        let call = self.admin_request(pb::WeighRulesRequest { change });
        self.decoded(self.topics().weigh_rules(call)).await
    }

    /// Sets the rules for all topics that match `pattern`.
    pub async fn put_rule(
        &self,
        pattern: &TopicPattern,
        rules: PatternRules,
    ) -> Result<(), CallError> {
        let call = self.admin_request(put_to_pb(pattern, &rules));
        self.response(self.topics().put_rule(call)).await.map(drop)
    }

    /// Deletes the rules of a pattern.
    pub async fn delete_rule(&self, pattern: &TopicPattern) -> Result<(), CallError> {
        let call = self.admin_request(delete_to_pb(pattern));
        self.response(self.topics().delete_rule(call))
            .await
            .map(drop)
    }

    /// Returns all patterns and their rules, from the least to the most specific.
    pub async fn rules(&self) -> Result<Vec<(TopicPattern, PatternRules)>, CallError> {
        let call = self.admin_request(pb::ListRulesRequest {});
        self.decoded(self.topics().list_rules(call)).await
    }

    /// Returns the rules of a durable topic for which no pattern sets any.
    pub async fn defaults(&self) -> Result<Rules, CallError> {
        let call = self.admin_request(pb::GetDefaultsRequest {});
        self.decoded(self.topics().get_defaults(call)).await
    }

    /// Changes those defaults that are set in `rules`, and returns all of them.
    pub async fn set_defaults(&self, rules: RuleLayer) -> Result<Rules, CallError> {
        let rules = Some(rules.into());
        let call = self.admin_request(pb::SetDefaultsRequest { rules });
        self.decoded(self.topics().set_defaults(call)).await
    }

    /// Waits briefly until all shards use the current rules.
    pub async fn await_rules(&self) -> Result<(), CallError> {
        let call = self.admin_request(pb::AwaitRulesRequest {});
        self.response(self.topics().await_rules(call))
            .await
            .map(drop)
    }

    /// Fails if [`put_rule`](Self::put_rule) would refuse these rules as invalid.
    pub async fn check_rule(
        &self,
        pattern: &TopicPattern,
        rules: &PatternRules,
    ) -> Result<(), CallError> {
        let call = self.admin_request(put_to_pb(pattern, rules));
        self.response(self.topics().check_rule(call))
            .await
            .map(drop)
    }

    /// Returns whether topics are created by their first message.
    pub async fn create_policy(&self) -> Result<CreatePolicy, CallError> {
        let call = self.admin_request(pb::GetCreatePolicyRequest {});
        self.decoded(self.topics().get_create_policy(call)).await
    }

    /// Sets whether topics are created by their first message.
    pub async fn set_create_policy(&self, policy: CreatePolicy) -> Result<(), CallError> {
        let call = self.admin_request(policy.into());
        self.response(self.topics().set_create_policy(call))
            .await
            .map(drop)
    }

    /// Returns the impact of [`set_defaults`](Self::set_defaults) without applying it.
    pub async fn weigh_defaults(&self, rules: RuleLayer) -> Result<Toll, CallError> {
        use pb::weigh_rules_request::Change;
        let rules = Some(rules.into());
        let change = Some(Change::Defaults(pb::SetDefaultsRequest { rules }));
        let call = self.admin_request(pb::WeighRulesRequest { change });
        self.decoded(self.topics().weigh_rules(call)).await
    }

    /// Returns the cluster as the node sees it.
    pub async fn overview(&self) -> Result<Overview, CallError> {
        Ok(self.survey().await?.overview)
    }

    /// Returns the cluster as the node sees it, together with the node's own status.
    pub async fn survey(&self) -> Result<Survey, CallError> {
        let call = self.admin_request(pb::GetViewRequest {});
        self.decoded(self.cluster().get_view(call)).await
    }

    /// Like [`survey`](Self::survey), but an edge node reports only what it knows itself. Releases
    /// without edge nodes lack this call.
    pub async fn own_survey(&self) -> Result<Survey, CallError> {
        let call = self.admin_request(pb::GetViewRequest {});
        self.decoded(self.cluster().get_own_view(call)).await
    }

    /// Streams the cluster overview, now and after each change.
    pub async fn watch_overview(&self) -> Result<Overviews, CallError> {
        let call = self.request(pb::WatchViewRequest {});
        let incoming = self.response(self.cluster().watch_view(call)).await?;
        Ok(Overviews { incoming })
    }

    /// Requests a change to the cluster's nodes. A transfer must be sent to the shard's leader.
    ///
    /// Returns the affected node and the view version that contains the change, or `None` for a
    /// transfer.
    pub async fn change(&self, change: ClusterChange) -> Result<Option<Changed>, CallError> {
        let mut client = self.cluster();
        let remove = |node, fewer_replicas, stay| {
            self.admin_request(pb::RemoveNodeRequest {
                node,
                fewer_replicas,
                stay,
            })
        };
        let changed: Changed = match change {
            ClusterChange::Drain { node } => {
                let call = self.admin_request(pb::DrainNodeRequest { node });
                self.decoded(client.drain_node(call)).await?
            }
            ClusterChange::Remove { node } => {
                let call = remove(node, false, false);
                self.decoded(client.remove_node(call)).await?
            }
            ClusterChange::RemoveNow { node } => {
                let call = remove(node, true, false);
                self.decoded(client.remove_node(call)).await?
            }
            ClusterChange::Stay { node } => {
                let call = remove(node, false, true);
                self.decoded(client.remove_node(call)).await?
            }
            ClusterChange::Replace { old, new } => {
                let call = self.admin_request(pb::ReplaceNodeRequest { old, new });
                self.decoded(client.replace_node(call)).await?
            }
            ClusterChange::Transfer {
                shard: ShardId(shard),
                node,
            } => {
                let call = self.admin_request(pb::TransferShardRequest { shard, node });
                self.response(client.transfer_shard(call)).await?;
                return Ok(None);
            }
        };
        Ok(Some(changed))
    }

    /// Raises the feature level by one step.
    pub async fn upgrade(&self) -> Result<Upgraded, CallError> {
        let call = self.admin_request(pb::UpgradeClusterRequest {});
        self.decoded(self.cluster().upgrade_cluster(call)).await
    }

    /// Reports what is left of a shard, or of the metadata group, that has lost its majority.
    /// Rebuilds the group if the request accepts the data loss.
    pub async fn repair(&self, request: RepairRequest) -> Result<Repair, CallError> {
        let RepairRequest {
            shard,
            accept_data_loss,
            lost,
        } = request;
        let mut client = self.cluster();
        let response = match shard {
            Some(ShardId(shard)) => {
                let mut call = self.request(pb::RepairShardRequest {
                    shard,
                    accept_data_loss,
                    lost,
                });
                call.set_timeout(REPAIR_TIMEOUT);
                await_response(REPAIR_TIMEOUT, client.repair_shard(call)).await?
            }
            None => {
                let mut call = self.request(pb::RepairMetadataRequest {
                    accept_data_loss,
                    lost,
                });
                call.set_timeout(REPAIR_TIMEOUT);
                await_response(REPAIR_TIMEOUT, client.repair_metadata(call)).await?
            }
        };
        Ok(repair(response, shard)?)
    }

    /// Gives up the unreadable messages of a shard that the node leads, and returns the number of
    /// affected topics.
    pub async fn accept_damage(&self, ShardId(shard): ShardId) -> Result<u64, CallError> {
        let mut call = self.request(pb::AcceptDamageRequest { shard });
        call.set_timeout(REPAIR_TIMEOUT);
        let response = await_response(REPAIR_TIMEOUT, self.cluster().accept_damage(call)).await;
        Ok(response?.topics)
    }

    /// Puts the node's unconfirmed budget into effect, if it has this many bytes.
    pub async fn confirm_budget(&self, bytes: u64) -> Result<(), CallError> {
        let call = self.admin_request(pb::ConfirmBudgetRequest { bytes });
        self.response(self.cluster().confirm_budget(call)).await?;
        Ok(())
    }

    /// Requests a scrub of the node's replicas.
    pub async fn start_scrub(&self) -> Result<ScrubStatus, CallError> {
        let call = self.admin_request(pb::StartScrubRequest {});
        self.decoded(self.cluster().start_scrub(call)).await
    }

    /// Returns the progress of the node's requested scrubs.
    pub async fn scrub_status(&self) -> Result<ScrubStatus, CallError> {
        let call = self.admin_request(pb::GetScrubRequest {});
        self.decoded(self.cluster().get_scrub(call)).await
    }

    /// Returns the positions of the given topics. Topics that do not exist are omitted.
    pub async fn sample(&self, topics: &[TopicName]) -> Result<Vec<Sample>, CallError> {
        let topics = topics.iter().map(|name| name.as_str().to_owned()).collect();
        let call = self.admin_request(pb::SampleRequest { topics });
        self.decoded(self.cluster().sample(call)).await
    }

    /// Creates an API key.
    pub async fn create_key(&self, request: NewKey) -> Result<MadeKey, CallError> {
        let call = self.admin_request(request.into());
        self.decoded(self.cluster().create_key(call)).await
    }

    /// Returns all API keys, sorted by name.
    pub async fn keys(&self) -> Result<Vec<KeyRow>, CallError> {
        let call = self.admin_request(pb::ListKeysRequest {});
        self.decoded(self.cluster().list_keys(call)).await
    }

    /// Revokes an API key.
    pub async fn revoke_key(&self, name: String) -> Result<(), CallError> {
        let call = self.admin_request(pb::RevokeKeyRequest { name });
        self.response(self.cluster().revoke_key(call))
            .await
            .map(drop)
    }

    /// Returns a page of the node's sessions.
    pub async fn sessions(
        &self,
        query: SessionsAsked,
    ) -> Result<SessionsPage<SessionInfo>, CallError> {
        let call = self.admin_request(query.into());
        self.decoded(self.cluster().list_sessions(call)).await
    }

    /// Disconnects sessions on the node, and returns how many were notified.
    pub async fn disconnect(&self, target: Target) -> Result<u64, CallError> {
        let call = self.admin_request(target.into());
        self.decoded(self.cluster().disconnect(call)).await
    }

    /// Returns what recently happened to a subject on all nodes.
    pub async fn trace(&self, query: &TraceQuery) -> Result<ClusterTrace, CallError> {
        let call = self.admin_request(query.into());
        self.decoded(self.cluster().get_trace(call)).await
    }

    /// Removes a subject's trace. Returns the names of the nodes that may still have it.
    pub async fn erase_trace(&self, subject: String) -> Result<Vec<String>, CallError> {
        let call = self.admin_request(pb::EraseTraceRequest { subject });
        let response = self.response(self.cluster().erase_trace(call)).await?;
        Ok(response.unresponsive)
    }

    /// Returns the node's top `limit` clients in the given order.
    pub async fn clients(
        &self,
        order: ClientOrder,
        limit: usize,
    ) -> Result<ClientsPage, CallError> {
        let call = self.admin_request(clients_request_to_pb(order, limit));
        self.decoded(self.cluster().list_clients(call)).await
    }

    /// Returns the status of the PostgreSQL outbox.
    pub async fn outbox_status(&self) -> Result<OutboxStatus, CallError> {
        let call = self.admin_request(pb::GetOutboxRequest {});
        self.decoded(self.cluster().get_outbox(call)).await
    }

    /// Returns the node's metrics.
    pub async fn counts(&self) -> Result<NodeCounts, CallError> {
        let call = self.admin_request(pb::GetMetricsRequest {});
        self.decoded(self.cluster().get_metrics(call)).await
    }
}

/// A stream of cluster overviews, one for each change.
#[derive(Debug)]
pub struct Overviews {
    incoming: tonic::Streaming<pb::ClusterView>,
}

impl Overviews {
    /// Returns the next overview, or `None` at the end of the stream. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Option<Overview>, CallError> {
        match self.incoming.message().await? {
            Some(view) => Ok(Some(Survey::try_from(view)?.overview)),
            None => Ok(None),
        }
    }
}
