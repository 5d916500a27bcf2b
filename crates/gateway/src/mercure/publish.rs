//! `POST /.well-known/mercure`.

use std::borrow::Cow;

use aws_lc_rs::digest::{SHA256, digest};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::admission::checkpoint;
use fanfare_edge::auth::Principal;
use fanfare_protocol::header::idempotency_key;
use percent_encoding::percent_decode_str;
use url::Url;

use super::auth::{authenticate, header_token};
use super::claims::{Action, Scope};
use super::errors::Failure;
use super::events::id_of;
use super::hub::Hub;
use super::selector::Topic;
use super::update::Update;
use super::{HUB_PATH, SUBSCRIPTIONS_PATH, Version};
use crate::body;
use crate::call::Call;

pub(super) async fn publish(hub: &Hub, call: &Call, body: Body) -> Result<Response, Failure> {
    let (principal, scope) = call.count_if_refused(authenticate_publisher(hub, call))?;
    let writer = writer(hub, call, principal)?;
    checkpoint().await;
    let max = call.gateway().max_payload(&hub.log.topic);
    // Percent-encoding can triple the size of an update.
    let form = body::read(call, body, 3 * max + 1_024).await?;
    let update = Update::from_form(&form, scope.version)?;
    let content = update.encode(max)?;
    call.count_if_refused(authorize(&update, &scope, &hub.publishers.patterns.base))?;
    let given = call.single_header("Idempotency-Key")?;
    let given = given.map(idempotency_key).transpose()?;
    // A derived key covers all fields, because Mercure allows different updates to have the same id.
    let derives = hub.config.deduplicate && update.id.is_some();
    let derived = derives.then(|| digest(&SHA256, &content.payload));
    let key = given.as_ref().map(|key| &key.as_bytes()[..]);
    let key = key.or(derived.as_ref().map(AsRef::as_ref));
    let at = hub.log.append(call.edge(), &writer, content, key).await?;
    Ok(update
        .id
        .map_or_else(|| id_of(at), Cow::into_owned)
        .into_response())
}

/// Returns the principal that stores a publisher's update. A request without `Authorization` comes from
/// a page, and counts against its address.
fn writer(hub: &Hub, call: &Call, publisher: Principal) -> Result<Principal, Failure> {
    let writer = hub.log.principal(call.edge(), publisher.client)?;
    if header_token(call)?.is_none() {
        call.count()?;
        return Ok(writer);
    }
    Ok(match &publisher.rights.subject {
        Some(subject) => writer.as_backend(&format!("Mercure publisher {subject}")),
        None => writer.as_backend("the Mercure publishers"),
    })
}

/// Subscribers' tokens are often signed with the same secret, and must not pass for a backend's.
fn authenticate_publisher(hub: &Hub, call: &Call) -> Result<(Principal, Scope), Failure> {
    let (principal, scope) = authenticate(hub, call, Action::Publish)?;
    if scope.is_empty() {
        let why = "the token does not allow publishing to any topic".to_owned();
        return Err(Failure::NotAllowed(scope.version, why));
    }
    Ok((principal, scope))
}

pub(super) fn authorize(update: &Update<'_>, scope: &Scope, base: &Url) -> Result<(), Failure> {
    let topics = Vec::from_iter(update.topics.iter().map(|text| Topic::new(text)));
    if let Some(topic) = topics
        .iter()
        .find(|topic| is_reserved(topic, base, scope.version))
    {
        let code = match scope.version {
            Version::V0 => Code::Forbidden,
            Version::V1 => Code::InvalidArgument,
        };
        let why = format!(
            "the topic `{:.200}` resolves to {HUB_PATH}, which is reserved for the hub",
            topic.text
        );
        return Err(Refusal::new(code, why).field("topic").into());
    }
    topics
        .iter()
        .find(|topic| !scope.allows(topic))
        .map_or(Ok(()), |topic| {
            let why = format!(
                "the token does not allow publishing to `{:.200}`",
                topic.text
            );
            Err(Failure::NotAllowed(scope.version, why))
        })
}

fn is_reserved(topic: &Topic, base: &Url, version: Version) -> bool {
    let Some(url) = topic.url(base).filter(|url| is_under(url, HUB_PATH)) else {
        return false;
    };
    // In 0.x, names such as `#general` and `mercure` are not relative to the hub's URL.
    let from_root = || base.join("/")?.join(&topic.text);
    version == Version::V1
        || is_under(url, SUBSCRIPTIONS_PATH)
        || from_root().is_ok_and(|url| is_under(&url, HUB_PATH))
}

fn is_under(url: &Url, path: &str) -> bool {
    let mut segments = url.path().split('/').map(percent_decode_str);
    path.split('/').all(|wanted| {
        segments
            .next()
            .is_some_and(|segment| segment.eq(wanted.bytes()))
    })
}

#[cfg(test)]
mod tests;
