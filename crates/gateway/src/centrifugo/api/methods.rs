//! The methods of the server API that do not publish.

use fanfare_core::code::Code;
use fanfare_core::grant::Act;
use fanfare_core::limit::BATCH_BYTES;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_edge::Operator;
use serde_json::{Value, json};

use super::params::{Method, Params};
use super::{Backend, Outcome, json, member};
use crate::centrifugo::codec::Format;
use crate::centrifugo::config::Recovery;
use crate::centrifugo::errors::Failure;
use crate::centrifugo::orders::Orders;
use crate::centrifugo::presence::Room;
use crate::centrifugo::reply::{self, Empty};
use crate::centrifugo::{TRANSPORT, channel, history};
use crate::cluster::{Cluster, Topics};
use crate::problem::invalid;

impl Backend {
    /// Runs a method. The inner error is one that a connection has reported.
    pub(super) async fn execute(
        &self,
        method: Method,
        params: &Params<'_>,
    ) -> Result<Outcome, Failure> {
        let edge = self.call.edge();
        if !matches!(
            method,
            Method::History | Method::Presence | Method::PresenceStats
        ) {
            edge.access().check_admin(&self.principal)?;
        }
        let topic = || {
            self.settings
                .naming
                .topic(&params.get::<String>("channel")?)
        };
        Ok(Ok(match method {
            Method::History => {
                let reader =
                    history::Reader::new(edge, &self.settings, self.principal.clone(), topic()?)?;
                json(
                    &reader
                        .read(params.all()?, Format::Json, BATCH_BYTES)
                        .await?,
                )
            }
            Method::Presence => json(&self.room(&topic()?).await?.list(Format::Json, usize::MAX)?),
            Method::PresenceStats => json(&self.room(&topic()?).await?.stats()),
            Method::HistoryRemove => json(&self.remove_history(topic()?).await?),
            Method::Channels => member("channels", &self.channels(params.get("pattern")?).await?),
            Method::Info => member("nodes", &self.nodes().await?),
            Method::Subscribe | Method::Unsubscribe | Method::Disconnect | Method::Refresh => {
                return self.order(method, params).await;
            }
            Method::Publish | Method::Broadcast => {
                unreachable!("the sequence submits publishes itself")
            }
        }))
    }

    /// Counts the failure of a command, which the status of the response does not show.
    pub(super) fn report(&self, failure: Failure) -> reply::Error {
        self.call
            .edge()
            .deps()
            .metrics
            .refusals
            .note(failure.why.wire_code());
        failure.into()
    }

    async fn room(&self, topic: &TopicName) -> Result<Room, Refusal> {
        let rights = &self.principal.rights;
        self.call.edge().access().check_still_valid(rights)?;
        rights.check(Act::Presence, topic)?;
        Ok(Room::new(&self.cluster().members(topic).await?, None))
    }

    async fn remove_history(&self, topic: TopicName) -> Result<Empty, Failure> {
        let (edge, request_id) = (self.call.edge(), &self.call.context.id.text);
        let class = edge
            .deps()
            .view
            .borrow()
            .rules
            .resolve(&topic, &RuleLayer::default())
            .class;
        // Clearing it would end its subscriptions, for messages that no client can read.
        if class == Class::Ephemeral && self.settings.recovery(&topic) == Recovery::Nothing {
            return Err(Failure::no_history());
        }
        match edge.clear_topic(&self.principal, request_id, topic).await {
            Err(why) if why.code != Code::TopicNotFound => Err(why.into()),
            _ => Ok(Empty {}),
        }
    }

    async fn order(&self, method: Method, params: &Params<'_>) -> Result<Outcome, Failure> {
        let request = params.order(method, self.settings.naming)?;
        let selected = format!("user {:.128}, client {:.36}", request.user, request.client);
        let responses = self.cluster().ask::<Orders>(request).await;
        if method == Method::Disconnect {
            let (rights, request_id) = (
                self.principal.rights.clone(),
                self.call.context.id.text.clone(),
            );
            let operator =
                Operator::from_client(self.call.edge(), &self.call.client, rights, request_id);
            operator.log_action(
                "disconnected",
                &selected,
                &"Centrifugo connections",
                &responses,
            );
        }
        Ok(Result::from_iter(responses?).map(|()| json(&Empty {})))
    }

    async fn channels(&self, pattern: String) -> Result<Value, Refusal> {
        if pattern.len() > TopicName::MAX_LEN {
            return Err(invalid("`pattern` can have at most 255 bytes"));
        }
        let naming = self.settings.naming;
        let prefix = naming.escape(pattern.split('*').next().unwrap_or_default());
        let counts = self
            .cluster()
            .subscribers(TRANSPORT, Topics::Prefix(prefix))
            .await?;
        Ok(counts
            .iter()
            .map(|(topic, count)| (naming.channel(topic), json!({"num_clients": count})))
            .filter(|(name, _)| pattern.is_empty() || channel::matches(&pattern, name))
            .collect())
    }

    async fn nodes(&self) -> Result<Value, Refusal> {
        let nodes = self.cluster().nodes(TRANSPORT).await?.into_iter();
        Ok(Value::from_iter(nodes.map(|node| {
            json!({
                "uid": node.id.to_string(),
                "name": node.name,
                "version": node.version,
                "num_clients": node.sessions,
                "num_users": node.users,
                "num_channels": node.topics,
                "uptime": node.uptime_secs,
            })
        })))
    }

    fn cluster(&self) -> &Cluster {
        self.call.gateway().cluster()
    }
}
