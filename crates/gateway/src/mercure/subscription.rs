//! Active subscriptions: their documents, and the events for their start and end.

use std::collections::BTreeSet;
use std::sync::Arc;

use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::auth::Client;
use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::{Builder, Uuid};

use super::SUBSCRIPTIONS_PATH;
use super::claims::Scope;
use super::log::Log;
use super::selector::Selector;
use super::update::{HUB_EVENT, Update};
use crate::Gateway;
use crate::cluster::{Announcement, Announcer};
use crate::problem::invalid;

pub(super) const JSON_LD_CONTEXT: &str = "https://mercure.rocks/";
/// What RFC 6570 encodes in the value of a variable.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// One selector of one stream. Nodes exchange it as JSON.
#[derive(Serialize, Deserialize)]
pub(super) struct Subscription {
    pub(super) selector: Selector,
    pub(super) subscriber: String,
    payload: Option<Value>,
}

/// Returns the path of all subscriptions, of those with a selector, or of one of them.
pub(super) fn path_of(selector: Option<&Selector>, subscriber: Option<&str>) -> String {
    let match_type = selector.and_then(|one| one.kind.match_type());
    let mut path = SUBSCRIPTIONS_PATH.to_owned();
    for segment in [match_type, selector.map(|one| &*one.text), subscriber]
        .into_iter()
        .flatten()
    {
        path.push('/');
        path.extend(utf8_percent_encode(segment, ENCODED));
    }
    path
}

impl Subscription {
    fn path(&self) -> String {
        path_of(Some(&self.selector), Some(&self.subscriber))
    }

    pub(super) fn document(&self, active: bool) -> Value {
        let Selector { kind, text } = &self.selector;
        let mut document = match kind.match_type() {
            None => json!({"@context": JSON_LD_CONTEXT, "type": "Subscription", "topic": text}),
            Some(name) => json!({"type": "subscription", "match_type": name, "match": text}),
        };
        document["id"] = self.path().into();
        document["subscriber"] = self.subscriber.as_str().into();
        document["active"] = active.into();
        if let Some(payload) = &self.payload {
            document["payload"] = payload.clone();
        }
        document
    }
}

/// Starts the subscriptions of a stream. They end when the result is dropped.
pub(super) fn announce(
    gateway: &Gateway,
    mut selectors: Vec<Selector>,
    scope: &Scope,
) -> Result<Box<[Announcement]>, Refusal> {
    let rng = &gateway.deps().rng;
    let random = Uuid::from_u64_pair(rng.next_u64(), rng.next_u64()).into_bytes();
    let subscriber = Builder::from_random_bytes(random).into_uuid().urn();
    let mut seen = BTreeSet::new();
    selectors.retain(|selector| seen.insert(selector.clone()));
    let start = |selector| {
        let subscription = Subscription {
            payload: scope.payload(&selector),
            subscriber: subscriber.to_string(),
            selector,
        };
        gateway.cluster().announce(json!(subscription).to_string())
    };
    selectors.into_iter().map(start).collect()
}

/// Returns the active subscriptions of all nodes, or those with one selector.
pub(super) async fn list(
    gateway: &Gateway,
    selector: Option<&Selector>,
) -> Result<Vec<Subscription>, Refusal> {
    let text = selector
        .map(|one| json!(one).to_string())
        .unwrap_or_default();
    let records = gateway.cluster().announcements(&text).await?;
    let all = records
        .iter()
        .filter_map(|record| serde_json::from_str::<Subscription>(record).ok());
    Ok(all
        .filter(|one| selector.is_none_or(|wanted| one.selector == *wanted))
        .collect())
}

/// Publishes subscription events.
pub(super) struct Events(pub(super) Arc<Log>);

impl Announcer for Events {
    fn publish<'a>(
        &'a self,
        edge: &'a Edge,
        record: &'a str,
        active: bool,
        key: &'a str,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let subscription: Subscription =
                serde_json::from_str(record).map_err(|why| invalid(why.to_string()))?;
            let update = Update {
                topics: vec![subscription.path().into()],
                private: true,
                event: subscription
                    .selector
                    .kind
                    .match_type()
                    .map(|_| HUB_EVENT.into()),
                data: subscription.document(active).to_string().into(),
                ..Update::default()
            };
            self.0
                .append(
                    edge,
                    &self.0.principal(edge, Client::default())?,
                    update.encode(fanfare_core::limit::PAYLOAD)?,
                    Some(key.as_bytes()),
                )
                .await?;
            Ok(())
        })
    }
}
