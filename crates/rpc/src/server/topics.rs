//! The `fanfare.v1.TopicAdmin` service.

use fanfare_core::name::TopicName;
use fanfare_core::position::Epoch;
use fanfare_core::rule::{CreatePolicy, PatternRules, RuleLayer};
use fanfare_core::shard::RuleChange;
use tonic::{Request, Response};

use crate::convert::topics::list_to_pb;
use crate::convert::{Malformed, pattern, required, topic};
use crate::pb::v1 as pb;
use crate::pb::v1::topic_admin_server::TopicAdmin as Service;
use crate::public::{ListTopics, TopicAdmin};
use crate::topics::Preview;

use super::call::{Handler, Rpc};

/// Decodes a topic's own rules, or the defaults.
fn layer(rules: Option<pb::Rules>) -> Result<RuleLayer, Malformed> {
    let parsed = pattern_rules(rules)?;
    let Some(rule) = parsed.pattern_only_rule() else {
        return Ok(parsed.rules);
    };
    let why = match rule {
        "forget_after" => "a topic created with its own rules is never forgotten",
        _ => "use `PutRule`, which also accepts a topic's name",
    };
    Err(Malformed::new(rule, format!("only applies to patterns: {why}")).within("rules"))
}

/// Decodes the rules of a pattern.
fn pattern_rules(rules: Option<pb::Rules>) -> Result<PatternRules, Malformed> {
    PatternRules::try_from(rules.unwrap_or_default()).map_err(|bad| bad.within("rules"))
}

/// Decodes a change to a topic's own rules.
fn own(raw: pb::SetRulesRequest) -> Result<(TopicName, RuleLayer, bool), Malformed> {
    let pb::SetRulesRequest { name, rules, whole } = raw;
    Ok((topic(&name, "name")?, layer(rules)?, whole))
}

fn change(raw: pb::WeighRulesRequest) -> Result<Preview, Malformed> {
    use pb::weigh_rules_request::Change;
    let change = match required(raw.change, "change")? {
        Change::Put(pb::PutRuleRequest {
            pattern: which,
            rules,
        }) => RuleChange::Pattern(pattern(&which, "put.pattern")?, Some(pattern_rules(rules)?)),
        Change::Delete(pb::DeleteRuleRequest { pattern: which }) => {
            RuleChange::Pattern(pattern(&which, "delete.pattern")?, None)
        }
        Change::Set(raw) => {
            let (topic, own, whole) = own(raw)?;
            RuleChange::Own { topic, own, whole }
        }
        Change::Defaults(raw) => return layer(raw.rules).map(Preview::Defaults),
    };
    Ok(Preview::Rules(change))
}

#[tonic::async_trait]
impl Service for Handler<dyn TopicAdmin> {
    async fn create(&self, request: Request<pb::CreateTopicRequest>) -> Rpc<pb::Topic> {
        let read =
            |pb::CreateTopicRequest { name, rules }| Ok((topic(&name, "name")?, layer(rules)?));
        let create = |caller, (name, rules)| self.service.create(caller, name, rules);
        self.calls.respond(request, read, create).await
    }

    async fn get(&self, request: Request<pb::GetTopicRequest>) -> Rpc<pb::Topic> {
        let read = |pb::GetTopicRequest { name }| topic(&name, "name");
        self.calls
            .respond(request, read, |caller, name| self.service.get(caller, name))
            .await
    }

    async fn list(&self, request: Request<pb::ListTopicsRequest>) -> Rpc<pb::ListTopicsResponse> {
        let list = |caller, request: ListTopics| async move {
            let limit = request.limit;
            Ok(list_to_pb(limit, self.service.list(caller, request).await?))
        };
        self.calls
            .respond(request, ListTopics::try_from, list)
            .await
    }

    async fn delete(
        &self,
        request: Request<pb::DeleteTopicRequest>,
    ) -> Rpc<pb::DeleteTopicResponse> {
        let read =
            |pb::DeleteTopicRequest { name, epoch }| Ok((topic(&name, "name")?, epoch.map(Epoch)));
        let delete = |caller, (name, epoch)| self.service.delete(caller, name, epoch);
        let calls = self.calls.without_admin();
        calls.decode_and_handle(request, read, delete).await?;
        Ok(Response::new(pb::DeleteTopicResponse {}))
    }

    async fn delete_message(
        &self,
        request: Request<pb::DeleteMessageRequest>,
    ) -> Rpc<pb::DeleteMessageResponse> {
        let read = |raw: pb::DeleteMessageRequest| {
            let positions = raw.positions.into_iter().map(Into::into).collect();
            Ok((topic(&raw.topic, "topic")?, positions, raw.announce))
        };
        let delete = |caller, (topic, positions, announce)| {
            self.service
                .delete_messages(caller, topic, positions, announce)
        };
        let calls = self.calls.without_admin();
        let deleted = calls.decode_and_handle(request, read, delete).await?;
        Ok(Response::new(pb::DeleteMessageResponse { deleted }))
    }

    async fn put_rule(&self, request: Request<pb::PutRuleRequest>) -> Rpc<pb::PutRuleResponse> {
        let read = |raw| {
            let pb::PutRuleRequest {
                pattern: which,
                rules,
            } = raw;
            Ok((pattern(&which, "pattern")?, pattern_rules(rules)?))
        };
        let put = |caller, (pattern, rules)| self.service.put_rule(caller, pattern, rules);
        self.calls.decode_and_handle(request, read, put).await?;
        Ok(Response::new(pb::PutRuleResponse {}))
    }

    async fn delete_rule(
        &self,
        request: Request<pb::DeleteRuleRequest>,
    ) -> Rpc<pb::DeleteRuleResponse> {
        let read = |pb::DeleteRuleRequest { pattern: which }| pattern(&which, "pattern");
        let delete = |caller, pattern| self.service.delete_rule(caller, pattern);
        self.calls.decode_and_handle(request, read, delete).await?;
        Ok(Response::new(pb::DeleteRuleResponse {}))
    }

    async fn set_rules(&self, request: Request<pb::SetRulesRequest>) -> Rpc<pb::Topic> {
        let set = |caller, (name, rules, whole)| self.service.set_rules(caller, name, rules, whole);
        self.calls.respond(request, own, set).await
    }

    async fn weigh_rules(
        &self,
        request: Request<pb::WeighRulesRequest>,
    ) -> Rpc<pb::WeighRulesResponse> {
        let weigh = |caller, change| self.service.weigh_rules(caller, change);
        self.calls.respond(request, change, weigh).await
    }

    async fn get_defaults(&self, request: Request<pb::GetDefaultsRequest>) -> Rpc<pb::Defaults> {
        let get = |caller, pb::GetDefaultsRequest {}| self.service.defaults(caller);
        self.calls.respond(request, Ok, get).await
    }

    async fn set_defaults(&self, request: Request<pb::SetDefaultsRequest>) -> Rpc<pb::Defaults> {
        let read = |pb::SetDefaultsRequest { rules }| layer(rules);
        let set = |caller, rules| self.service.set_defaults(caller, rules);
        self.calls.respond(request, read, set).await
    }

    async fn await_rules(
        &self,
        request: Request<pb::AwaitRulesRequest>,
    ) -> Rpc<pb::AwaitRulesResponse> {
        let wait = |caller, pb::AwaitRulesRequest {}| self.service.await_rules(caller);
        self.calls.decode_and_handle(request, Ok, wait).await?;
        Ok(Response::new(pb::AwaitRulesResponse {}))
    }

    async fn check_rule(&self, request: Request<pb::PutRuleRequest>) -> Rpc<pb::PutRuleResponse> {
        let read = |raw: pb::PutRuleRequest| {
            pattern(&raw.pattern, "pattern")?;
            pattern_rules(raw.rules)
        };
        let check = |caller, rules| self.service.check_rule(caller, rules);
        self.calls.decode_and_handle(request, read, check).await?;
        Ok(Response::new(pb::PutRuleResponse {}))
    }

    async fn get_create_policy(
        &self,
        request: Request<pb::GetCreatePolicyRequest>,
    ) -> Rpc<pb::CreatePolicy> {
        let get = |caller, pb::GetCreatePolicyRequest {}| self.service.create_policy(caller, None);
        self.calls.respond(request, Ok, get).await
    }

    async fn set_create_policy(&self, request: Request<pb::CreatePolicy>) -> Rpc<pb::CreatePolicy> {
        let set = |caller, policy| self.service.create_policy(caller, Some(policy));
        self.calls
            .respond(request, CreatePolicy::try_from, set)
            .await
    }

    async fn list_rules(
        &self,
        request: Request<pb::ListRulesRequest>,
    ) -> Rpc<pb::ListRulesResponse> {
        let list = |caller, pb::ListRulesRequest {}| self.service.list_rules(caller);
        self.calls.respond(request, Ok, list).await
    }
}
