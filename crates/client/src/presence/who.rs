//! Queries the members of a topic once: over HTTP, or over gRPC if there is no HTTP address.

use std::fmt;
use std::future::IntoFuture;

use fanfare_protocol::presence::ReceivedMembers;
use fanfare_protocol::query::{BodyFormat, MembersQuery};
use fanfare_types::name::TopicName;
use fanfare_types::presence::{MemberList, MemberQuery};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::member::{Member, id_of, members_of};
use crate::endpoint::Address;
use crate::error::Error;
use crate::http::Http;
use crate::requester::Requester;
use crate::server_error::{Ending, ServerError};
use crate::transport::{URL_LIMIT, malformed};

/// A page of a topic's members, in a stable order that is not alphabetical.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberPage {
    pub members: Vec<Member>,
    /// The number of members and guests in the whole topic, or `None` while it is `settling`.
    pub count: Option<u64>,
    /// How many of `count` are guests.
    pub guests: Option<u64>,
    /// Whether a new leader is still collecting the members, so that some may be missing.
    pub settling: bool,
    /// Whether the leader has omitted members because it is low on memory.
    pub partial: bool,
    /// Whether there are more members. To read them, pass the last id to [`Who::after`].
    pub more: bool,
}

/// A builder for a member query, returned by [`Client::who`](crate::Client::who). Await it to send
/// the query.
#[must_use = "a question is asked when this is awaited"]
pub struct Who {
    requester: Requester,
    query: Result<MemberQuery, Error>,
}

impl Who {
    pub(crate) fn new(requester: Requester, topic: Result<TopicName, Error>) -> Self {
        let query = topic.map(MemberQuery::of);
        Self { requester, query }
    }

    fn changed(mut self, change: impl FnOnce(&mut MemberQuery) -> Result<(), Error>) -> Self {
        self.query = self
            .query
            .and_then(|mut query| change(&mut query).map(|()| query));
        self
    }

    /// Sets the maximum number of members, up to 1,000. With 0, only the counts are returned. The
    /// default is 100.
    pub fn limit(self, limit: u32) -> Self {
        self.changed(|query| {
            query.limit = limit;
            Ok(())
        })
    }

    /// Requests the page after the member with this id.
    pub fn after(self, id: impl fmt::Display) -> Self {
        self.changed(|query| {
            query.after = Some(id_of("after", &id.to_string())?);
            Ok(())
        })
    }

    /// Requests only those of these 1 to 100 ids that are members.
    pub fn among(self, ids: impl IntoIterator<Item = impl fmt::Display>) -> Self {
        self.changed(|query| {
            let ids = ids.into_iter().map(|id| id_of("member", &id.to_string()));
            query.members = ids.collect::<Result<_, _>>()?;
            // A node would treat an empty list as "all members".
            match query.members.is_empty() {
                true => Err(Error::invalid("member", "name at least one id")),
                false => Ok(()),
            }
        })
    }

    async fn fetch_page(self) -> Result<MemberPage, Error> {
        let (requester, query) = (&self.requester, &self.query?);
        members_of(&query.topic)?;
        query.check().map_err(|why| {
            let fields = ["limit", "after"].into_iter();
            let mut named = fields.filter(|field| why.field.as_deref() == Some(*field));
            Error::invalid(named.next().unwrap_or("member"), &why.detail)
        })?;
        let is_grpc = requester.endpoints.edges.is_empty();
        let attempt = |address, token: Option<String>| async move {
            let response = match is_grpc {
                true => {
                    let client = requester.machine.grpc_with(&address, token.as_deref())?;
                    client.members(query.clone()).await.map_err(Ending::from)
                }
                false => over_http(requester, address, token, query).await,
            };
            response.map_err(|ending| match ending.is_unknown_request() {
                true => ServerError::without_presence().into(),
                false => ending,
            })
        };
        let list = requester
            .request_with_retries(
                &query.topic,
                requester.endpoints.addresses(is_grpc),
                attempt,
            )
            .await?;
        Ok(MemberPage {
            members: list.members.into_iter().map(Member::of).collect(),
            count: list.counts.map(|counts| counts.count),
            guests: list.counts.map(|counts| counts.guests),
            settling: list.counts.is_none(),
            partial: list.partial,
            more: list.more,
        })
    }
}

/// Sends the query in as many requests as the length of its ids requires.
async fn over_http(
    requester: &Requester,
    address: Address,
    token: Option<String>,
    query: &MemberQuery,
) -> Result<MemberList, Ending> {
    let mut http = Http::new(requester.machine.clone(), address);
    let mut list: Option<MemberList> = None;
    let mut parts = vec![query.clone()];
    while let Some(mut part) = parts.pop() {
        let request = MembersQuery {
            query: part.clone(),
            format: BodyFormat::Json,
            follow: None,
        };
        let url = request.url("");
        let can_split = part.members.len() > 1;
        if url.len() <= URL_LIMIT || !can_split {
            match http.get(url.as_bytes(), token.as_deref()).await {
                // A proxy has a lower limit.
                Err(Ending::Told(error)) if error.is_url_too_long() && can_split => {}
                response => {
                    let next = ReceivedMembers::read(&response?).map_err(malformed)?.list;
                    list = Some(merge(list, next));
                    continue;
                }
            }
        }
        let mut second = part.clone();
        second.members = part.members.split_off(part.members.len() / 2);
        parts.extend([second, part]);
    }
    let mut list = list.unwrap_or_default();
    let limit = query.limit as usize;
    list.more |= list.members.len() > limit;
    list.members.truncate(limit);
    Ok(list)
}

/// Joins the responses to two parts of a query. The result is settling if either of them is.
fn merge(earlier: Option<MemberList>, next: MemberList) -> MemberList {
    let Some(mut list) = earlier else {
        return next;
    };
    list.counts = list.counts.and(next.counts);
    list.partial |= next.partial;
    list.more |= next.more;
    for member in next.members {
        // An id that was named twice may be in two parts.
        if !list.members.iter().any(|known| known.id == member.id) {
            list.members.push(member);
        }
    }
    list
}

impl IntoFuture for Who {
    type Output = Result<MemberPage, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.fetch_page().boxed()
    }
}
