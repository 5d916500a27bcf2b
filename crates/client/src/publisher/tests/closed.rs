//! Stubs for the gRPC services that a publisher does not use. They refuse everything.

use fanfare_core::id::ShardId;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Epoch;
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::rule::{PatternRules, RuleLayer};
use fanfare_core::shard::{RuleChange, Toll};
use fanfare_rpc::public::{
    ClusterAdmin, ClusterStatus, ListTopics, Sample, Statuses, TopicAdmin, TopicDump,
};
use fanfare_rpc::topics::TopicRow;

use super::*;

type Answer<T> = BoxFuture<'static, Result<T, Refusal>>;

pub(super) struct Closed;

impl public::Subscriber for Closed {
    fn subscribe(
        &self,
        _: Caller,
        _: public::SubscribeRequest,
    ) -> BoxFuture<'static, Result<mpsc::Receiver<public::Event>, Refusal>> {
        no_route()
    }
}

impl public::History for Closed {
    fn page(
        &self,
        _: Caller,
        _: public::HistoryRequest,
    ) -> BoxFuture<'static, Result<public::HistoryPage, Refusal>> {
        no_route()
    }
}

impl public::Presence for Closed {
    fn list(&self, _: Caller, _: MemberQuery) -> Answer<MemberList> {
        no_route()
    }
}

impl TopicAdmin for Closed {
    fn create(&self, _: Caller, _: TopicName, _: RuleLayer) -> Answer<TopicRow> {
        no_route()
    }
    fn get(&self, _: Caller, _: TopicName) -> Answer<TopicRow> {
        no_route()
    }
    fn list(&self, _: Caller, _: ListTopics) -> Answer<Vec<TopicRow>> {
        no_route()
    }
    fn delete(&self, _: Caller, _: TopicName, _: Option<Epoch>) -> Answer<()> {
        no_route()
    }
    fn set_rules(&self, _: Caller, _: TopicName, _: RuleLayer, _: bool) -> Answer<TopicRow> {
        no_route()
    }
    fn weigh_rules(&self, _: Caller, _: RuleChange) -> Answer<Toll> {
        no_route()
    }
    fn put_rule(&self, _: Caller, _: TopicPattern, _: PatternRules) -> Answer<()> {
        no_route()
    }
    fn delete_rule(&self, _: Caller, _: TopicPattern) -> Answer<()> {
        no_route()
    }
    fn list_rules(&self, _: Caller) -> Answer<Vec<(TopicPattern, PatternRules)>> {
        no_route()
    }
}

impl fanfare_rpc::keys::KeyAdmin for Closed {
    fn create_key(
        &self,
        _: Caller,
        _: fanfare_rpc::keys::NewKey,
    ) -> Answer<fanfare_rpc::keys::MadeKey> {
        no_route()
    }
    fn keys(&self, _: Caller) -> Answer<Vec<fanfare_rpc::keys::KeyRow>> {
        no_route()
    }
    fn revoke_key(&self, _: Caller, _: String) -> Answer<()> {
        no_route()
    }
    fn revoke_subject(&self, _: Caller, _: String) -> Answer<u64> {
        no_route()
    }
}

impl ClusterAdmin for Closed {
    fn view(&self, _: Caller) -> Answer<ClusterStatus> {
        no_route()
    }
    fn watch_view(&self, _: Caller) -> Answer<Statuses> {
        no_route()
    }
    fn sample(&self, _: Caller, _: Vec<TopicName>) -> Answer<Vec<Sample>> {
        no_route()
    }
    fn upgrade(&self, _: Caller) -> Answer<fanfare_rpc::public::Upgraded> {
        no_route()
    }
    fn change(
        &self,
        _: Caller,
        _: fanfare_rpc::public::ClusterChange,
    ) -> Answer<fanfare_rpc::public::Changed> {
        no_route()
    }
    fn repair(
        &self,
        _: Caller,
        _: fanfare_rpc::public::RepairRequest,
    ) -> Answer<fanfare_rpc::public::Repair> {
        no_route()
    }
    fn dump_shard(&self, _: Caller, _: ShardId) -> Answer<mpsc::Receiver<TopicDump>> {
        no_route()
    }
    fn sessions(
        &self,
        _: Caller,
        _: fanfare_rpc::roster::SessionsAsked,
    ) -> Answer<fanfare_rpc::roster::SessionsPage<fanfare_rpc::roster::SessionInfo>> {
        no_route()
    }
    fn clients(
        &self,
        _: Caller,
        _: fanfare_rpc::roster::ClientOrder,
        _: usize,
    ) -> Answer<fanfare_rpc::roster::ClientsPage> {
        no_route()
    }
    fn disconnect(&self, _: Caller, _: fanfare_rpc::roster::Target) -> Answer<u64> {
        no_route()
    }
    fn counts(&self, _: Caller) -> Answer<fanfare_rpc::roster::NodeCounts> {
        no_route()
    }
}
