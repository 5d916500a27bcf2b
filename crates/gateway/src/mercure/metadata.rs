//! The hub's metadata as an OAuth protected resource (RFC 9728).

use std::collections::BTreeSet;
use std::future::ready;

use axum::Json;
use axum::response::IntoResponse as _;
use serde_json::json;

use super::HUB_PATH;
use super::claims::DETAIL_TYPE;
use super::config::{Config, METADATA_PREFIX};
use crate::route::{OriginRule, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes, config: &Config) {
    if config.audience.is_empty() {
        return;
    }
    let mut document = json!({
        "resource": config.audience,
        "authorization_details_types_supported": [DETAIL_TYPE],
        "bearer_methods_supported": ["header"],
        "mercure_cookie": config.cookie_names()[0],
        "mercure_matcher_types_supported": ["exact", "urlpattern"],
    });
    if config.subscriptions {
        document["mercure_subscriptions"] = true.into();
    }
    // The two differ if a proxy serves the hub under another path.
    let mut paths = BTreeSet::from([format!("{METADATA_PREFIX}{HUB_PATH}")]);
    paths.extend(config.metadata_url().map(|url| url.path().to_owned()));
    for path in paths {
        let route = Route {
            origins: OriginRule::Any,
            ..Route::get()
        };
        let document = document.clone();
        routes.add(&path, route, move |_, _| {
            ready(Ok(Json(&document).into_response()))
        });
    }
}
