//! `DELETE /v1/messages` and `DELETE /v1/topics`: deletes one message, trims a topic, or deletes it.

use axum::response::{IntoResponse as _, Response};
use fanfare_protocol::query::{DeleteMessageQuery, DeleteQuery, DeleteTopicQuery, TrimQuery};
use fanfare_rpc::topics::Deletion;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use serde_json::Value;

use crate::call::Call;
use crate::route::{Rejection, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::delete().for_console();
    routes.add("/v1/messages", route, |call, _| messages(call));
}

async fn messages(call: Call) -> Result<Response, Rejection> {
    match DeleteQuery::read(call.query())? {
        DeleteQuery::Message(query) => message(call, query).await,
        DeleteQuery::Trim(query) => trim(call, query).await,
    }
}

async fn message(call: Call, query: DeleteMessageQuery) -> Result<Response, Rejection> {
    let DeleteMessageQuery {
        topic,
        position,
        announce,
    } = query;
    let name = Value::from(topic.as_str());
    let deletion = Deletion::new(topic, &[position], announce, "position")?;
    let principal = call.authenticate(None).await?;
    let (edge, id) = (call.edge(), &call.context.id.text);
    edge.delete_messages(&principal, id, deletion).await?;
    Ok(deleted(&format!(
        r#""topic":{name},"position":"{position}""#
    )))
}

async fn trim(call: Call, query: TrimQuery) -> Result<Response, Rejection> {
    let TrimQuery { topic, through } = query;
    let name = Value::from(topic.as_str());
    let principal = call.authenticate(None).await?;
    let (edge, id) = (call.edge(), &call.context.id.text);
    edge.trim(&principal, id, topic, through).await?;
    Ok(deleted(&format!(r#""topic":{name},"through":"{through}""#)))
}

pub(super) async fn topic(call: Call) -> Result<Response, Rejection> {
    let DeleteTopicQuery { topic, epoch } = DeleteTopicQuery::read(call.query())?;
    let name = Value::from(topic.as_str());
    let principal = call.authenticate(None).await?;
    let (edge, id) = (call.edge(), &call.context.id.text);
    edge.delete_topic(&principal, id, topic, epoch).await?;
    Ok(deleted(&format!(r#""topic":{name}"#)))
}

/// Returns the response to a deletion. `members` are the JSON members that say what was deleted.
fn deleted(members: &str) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
    ];
    (headers, format!("{{{members},\"deleted\":true}}\n")).into_response()
}
