//! The subscription API: `GET /.well-known/mercure/subscriptions` and the paths below it.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, LINK};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::auth::authenticate;
use super::claims::Action;
use super::errors::{self, Failure};
use super::events::id_of;
use super::hub::Hub;
use super::selector::{Kind, Selector, Topic};
use super::subscription::{self, JSON_LD_CONTEXT, Subscription};
use super::{EARLIEST, HUB_PATH, SUBSCRIPTIONS_PATH, Version};
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes, hub: &Arc<Hub>) {
    for suffix in ["", "/{*rest}"] {
        let (hub, route) = (
            hub.clone(),
            Route::dialect("GET, HEAD, OPTIONS", errors::render),
        );
        routes.add(
            &format!("{SUBSCRIPTIONS_PATH}{suffix}"),
            route,
            move |call, _| {
                let hub = hub.clone();
                async move { Ok(errors::respond(&hub.config, &call, get(&hub, &call).await)) }
            },
        );
    }
}

/// What a path of the API names.
#[derive(Default)]
pub(super) struct Resource {
    selector: Option<Selector>,
    subscriber: Option<String>,
}

impl Resource {
    /// Parses the part of a path after `subscriptions/`.
    pub(super) fn parse(rest: &str, token: Version) -> Option<Self> {
        if rest.is_empty() {
            return Some(Self::default());
        }
        let segments = rest
            .split('/')
            .map(|raw| percent_decode_str(raw).decode_utf8().ok());
        let segments: Vec<_> = segments.collect::<Option<_>>()?;
        let (kind, text, subscriber) = match (Kind::from_match_type(&segments[0]), &segments[..]) {
            (_, [text]) => (Kind::Template, text, None),
            // `exact/urn:uuid:…` has a meaning in both versions.
            (Some(kind), [_, text]) if token == Version::V1 || !text.starts_with("urn:uuid:") => {
                (kind, text, None)
            }
            (_, [text, subscriber]) => (Kind::Template, text, Some(subscriber)),
            (Some(kind), [_, text, subscriber]) => (kind, text, Some(subscriber)),
            _ => return None,
        };
        Some(Self {
            selector: Some(Selector::new(kind, text).ok()?),
            subscriber: subscriber.map(ToString::to_string),
        })
    }

    /// Returns the path as subscription events spell it.
    pub(super) fn path(&self) -> String {
        subscription::path_of(self.selector.as_ref(), self.subscriber.as_deref())
    }

    fn document(&self, id: &str, version: Version, active: &[Subscription]) -> Option<Value> {
        if let Some(subscriber) = &self.subscriber {
            return Some(
                active
                    .iter()
                    .find(|one| one.subscriber == *subscriber)?
                    .document(true),
            );
        }
        let mut document = match version {
            Version::V0 => json!({"@context": JSON_LD_CONTEXT, "id": id, "type": "Subscriptions"}),
            Version::V1 => json!({"id": id, "type": "subscriptions"}),
        };
        document["subscriptions"] = active.iter().map(|one| one.document(true)).collect();
        Some(document)
    }
}

async fn get(hub: &Hub, call: &Call) -> Result<Response, Failure> {
    let (_, scope) = authenticate(hub, call, Action::Subscribe)?;
    let not_found = || {
        Refusal::new(
            Code::NoRoute,
            "there is no such subscription; a selector must be percent-encoded",
        )
    };
    let resource = Resource::parse(call.raw_param("rest"), scope.version).ok_or_else(not_found)?;
    // Libraries differ in which characters they encode.
    if ![call.path(), &resource.path()]
        .iter()
        .any(|path| scope.allows(&Topic::new(path)))
    {
        let why = "the token must allow subscribing to the path of this request";
        return Err(Failure::NotAllowed(scope.version, why.to_owned()));
    }
    // The head is read first, so that every change that the list lacks has an event after it.
    let head = hub.log.bounds(call.edge()).await?.head;
    let last_id = if head.offset.0 == 0 {
        EARLIEST.to_owned()
    } else {
        id_of(head)
    };
    let selector = resource.selector.as_ref();
    let active = subscription::list(call.gateway(), selector).await?;
    let version = selector.map_or(scope.version, |one| one.kind.version());
    let mut document = resource
        .document(call.path(), version, &active)
        .ok_or_else(not_found)?;
    let base = &call.gateway().config().base_path;
    let mut link = format!(r#"<{base}{HUB_PATH}>; rel="mercure"; last-event-id="{last_id}""#);
    let content_type = match version {
        Version::V0 => {
            document["lastEventID"] = last_id.into();
            "application/ld+json"
        }
        Version::V1 => {
            link += r#"; type="mercure"; content-type="application/json""#;
            "application/json"
        }
    };
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "private, no-store"),
        (LINK, &link),
    ];
    Ok((headers, document.to_string()).into_response())
}
