//! The fanfare topic that holds all updates of the hub.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::gap::{Resumed, Since};
use fanfare_core::grant::Grants;
use fanfare_core::message::{Ack, Content, Draft, Key};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::RuleLayer;
use fanfare_core::seek::Before;
use fanfare_edge::Edge;
use fanfare_edge::auth::{Client, Principal, Validity};
use fanfare_edge::fetch::{BackwardRequest, FetchRequest, FetchResult};
use fanfare_edge::session::TopicStart;
use fanfare_edge::topics::DefaultRules;

pub(super) const TOPIC: &str = "mercure.updates";
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
const PAGE_SIZE: usize = 1_000;

/// Nothing here checks a client's rights, which the caller must have verified.
pub(super) struct Log {
    pub(super) topic: TopicName,
    pub(super) rules: DefaultRules,
    /// Allows reading and writing this topic, and no other.
    pub(super) grants: Arc<Grants>,
}

impl Log {
    pub(super) fn new() -> Self {
        let topic: TopicName = TOPIC.parse().expect("the name is valid");
        let retention = RuleLayer {
            retain_count: Some(100_000),
            retain_bytes: Some(8 << 20),
            retain_age: Some(Duration::from_hours(24)),
            ..RuleLayer::default()
        };
        let patterns = Vec::from_iter(TOPIC.parse().ok());
        Self {
            rules: DefaultRules::new(topic.clone(), retention),
            grants: Arc::new(Grants {
                subscribe: patterns.clone(),
                publish: patterns,
                ..Grants::default()
            }),
            topic,
        }
    }

    /// Returns a principal without a subject or an expiry.
    pub(super) fn principal(&self, edge: &Edge, client: Client) -> Result<Principal, Refusal> {
        edge.access()
            .principal(None, self.grants.clone(), Validity::default(), client)
    }

    pub(super) fn start(&self, since: Since) -> Vec<TopicStart> {
        vec![TopicStart {
            topic: self.topic.clone(),
            from: Some(since.into()),
            min_position: None,
        }]
    }

    /// Stores an update. `writer` comes from [`principal`](Self::principal), so the update has no author,
    /// and a retry with another token is still a duplicate.
    pub(super) async fn append(
        &self,
        edge: &Edge,
        writer: &Principal,
        content: Content,
        key: Option<&[u8]>,
    ) -> Result<Position, Refusal> {
        self.rules.apply(edge).await?;
        let draft = Draft {
            topic: self.topic.clone(),
            content,
            key: key.and_then(|key| Key::new(Bytes::copy_from_slice(key)).ok()),
            key_age_ms: 0,
            ack: Ack::Committed,
            expect: None,
        };
        let receipt = edge.publish(writer, draft, PUBLISH_TIMEOUT).await?;
        receipt
            .position
            .ok_or_else(|| Refusal::new(Code::Internal, "the update has no position"))
    }

    /// Asks the leader for the first retained position and the head.
    pub(super) async fn bounds(&self, edge: &Edge) -> Result<Resumed, Refusal> {
        self.rules.apply(edge).await?;
        let request = BackwardRequest {
            topic: self.topic.clone(),
            before: Before::End,
            limit: 1,
            min_position: None,
            exact: true,
        };
        let principal = self.principal(edge, Client::default())?;
        Ok(edge.fetch_backward(&principal, &request).await?.resumed)
    }

    pub(super) async fn page_after(
        &self,
        edge: &Edge,
        at: Position,
    ) -> Result<Arc<FetchResult>, Refusal> {
        let request = FetchRequest {
            topics: self.start(Since::After(at)),
            limit: PAGE_SIZE,
            ..FetchRequest::default()
        };
        edge.fetch(&self.principal(edge, Client::default())?, &request)
            .await
    }
}
