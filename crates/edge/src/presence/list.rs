//! Who is in a topic, asked once: `GET /v1/members` and `fanfare.v1.Presence`.

use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::grant::Act;
use fanfare_core::presence::{MemberList, MemberQuery, members_of};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::html;
use fanfare_protocol::presence::put_html;
use fanfare_protocol::query::{BodyFormat, MembersQuery};
use fanfare_rpc::public::{Caller, Presence, Reply};
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};

use super::check_level;
use crate::auth::Bearer;
use crate::grpc_publish::{bearer, counted};
use crate::sessions::Sessions;
use crate::transport::grpc::GrpcReader;
use crate::transport::wait::{OnDrain, guarded};

async fn list(
    sessions: &Sessions,
    bearer: &Bearer,
    query: MemberQuery,
) -> Result<MemberList, Refusal> {
    let state = &sessions.state;
    check_level(&state.deps.view.borrow(), Code::NoRoute)?;
    query.check()?;
    let members = members_of(&query.topic)?;
    state
        .access
        .check(&bearer.rights, &bearer.client, Act::Presence, &query.topic)?;
    let listing = sessions.reading().members(&members, query);
    guarded(state, &bearer.rights, OnDrain::Continue, listing).await
}

/// Answers `GET /v1/members`.
pub(crate) async fn serve(
    sessions: &Sessions,
    asked: &MembersQuery,
    bearer: &Bearer,
) -> Result<Response, Refusal> {
    let list = list(sessions, bearer, asked.query.clone()).await?;
    let topic = &asked.query.topic;
    let mut body = Vec::new();
    let content_type = match (asked.format, asked.follow) {
        (BodyFormat::Json, _) => {
            body = list.json(topic).into_bytes();
            "application/json"
        }
        (BodyFormat::Html, None) => {
            put_html(&mut body, topic, &list);
            html::CONTENT_TYPE
        }
        (BodyFormat::Html, Some(follow)) => {
            let url = asked.url(&sessions.state.config.base_path);
            html::put_poller_around(&mut body, &url, follow, |out| put_html(out, topic, &list));
            html::CONTENT_TYPE
        }
    };
    body.push(b'\n');
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, html::SECURITY_POLICY),
    ];
    Ok((headers, body).into_response())
}

impl Presence for GrpcReader {
    fn list(&self, caller: Caller, query: MemberQuery) -> Reply<MemberList> {
        let sessions = self.sessions.clone();
        counted(&self.sessions.state, async move {
            let bearer = bearer(&sessions.state, &caller).await?;
            list(&sessions, &bearer, query).await
        })
    }
}
