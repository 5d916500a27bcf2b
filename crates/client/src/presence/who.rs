//! Who is in a topic, asked once: over HTTP, or over gRPC by a client that knows no other address.

use std::fmt;
use std::future::IntoFuture;

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_protocol::presence::ReceivedMembers;
use fanfare_protocol::query::{BodyFormat, MembersQuery};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::member::{Member, id_of, members_of};
use crate::endpoint::Address;
use crate::error::Error;
use crate::http::Http;
use crate::machine::NO_HEADER;
use crate::told::{Ending, Told};
use crate::transport::{URL_LIMIT, malformed};
use crate::way::Way;

/// Members of a topic, in an order that is fixed but not alphabetical.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberPage {
    pub members: Vec<Member>,
    /// Members and guests of the whole topic; `None` while it is `settling`.
    pub count: Option<u64>,
    /// How many of `count` are guests.
    pub guests: Option<u64>,
    /// A new leader is still collecting the members: who is missing may be here.
    pub settling: bool,
    /// The leader has left members out, for want of memory.
    pub partial: bool,
    /// There are more: ask for those after the last of these.
    pub more: bool,
}

/// A question about the members of a topic; awaiting it asks it.
#[must_use = "a question is asked when this is awaited"]
pub struct Who {
    way: Way,
    query: Result<MemberQuery, Error>,
}

impl Who {
    pub(crate) fn new(way: Way, topic: Result<TopicName, Error>) -> Self {
        let query = topic.map(MemberQuery::of);
        Self { way, query }
    }

    fn changed(mut self, change: impl FnOnce(&mut MemberQuery) -> Result<(), Error>) -> Self {
        self.query = self
            .query
            .and_then(|mut query| change(&mut query).map(|()| query));
        self
    }

    /// At most so many members, up to 1,000; with 0 the counts alone. Default: 100.
    pub fn limit(self, limit: u32) -> Self {
        self.changed(|query| {
            query.limit = limit;
            Ok(())
        })
    }

    /// The page after the one whose last member has this id.
    pub fn after(self, id: impl fmt::Display) -> Self {
        self.changed(|query| {
            query.after = Some(id_of("after", &id.to_string())?);
            Ok(())
        })
    }

    /// Only those of these 1 to 100 ids that are here.
    pub fn among(self, ids: impl IntoIterator<Item = impl fmt::Display>) -> Self {
        self.changed(|query| {
            let ids = ids.into_iter().map(|id| id_of("member", &id.to_string()));
            query.members = ids.collect::<Result<_, _>>()?;
            // A node would take no ids for all.
            match query.members.is_empty() {
                true => Err(Error::invalid("member", "name at least one id")),
                false => Ok(()),
            }
        })
    }

    async fn ask(self) -> Result<MemberPage, Error> {
        let (way, query) = (&self.way, &self.query?);
        members_of(&query.topic)?;
        query.check().map_err(|why| {
            let fields = ["limit", "after"].into_iter();
            let mut named = fields.filter(|field| why.field.as_deref() == Some(*field));
            Error::invalid(named.next().unwrap_or("member"), &why.detail)
        })?;
        let is_grpc = way.endpoints.edges.is_empty();
        let ask = |address, token| async move {
            let answer = match is_grpc {
                true => over_grpc(way, address, token, query).await,
                false => over_http(way, address, token, query).await,
            };
            answer.map_err(|ending| match is_too_old(&ending) {
                true => Told::without_presence().into(),
                false => ending,
            })
        };
        let list = way
            .ask(&query.topic, way.endpoints.speaking(is_grpc), ask)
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

/// True if a node knows neither the route nor the call. Of gRPC's `UNIMPLEMENTED` only its words arrive here.
fn is_too_old(ending: &Ending) -> bool {
    match ending {
        Ending::Told(told) => told.problem.code.known() == Some(Code::NoRoute),
        Ending::Cut(why) => why.starts_with("Operation is not implemented"),
        Ending::NotConnected(_) => false,
    }
}

/// Sends the query in as many requests as the length of its ids requires.
async fn over_http(
    way: &Way,
    address: Address,
    token: Option<String>,
    query: &MemberQuery,
) -> Result<MemberList, Ending> {
    let mut http = Http::new(way.machine.clone(), address);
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
            match way.get(&mut http, url.as_bytes(), token.as_deref()).await {
                // A proxy has a lower limit.
                Err(Ending::Told(told)) if told.is_url_too_long() && can_split => {}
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

async fn over_grpc(
    way: &Way,
    address: Address,
    token: Option<String>,
    query: &MemberQuery,
) -> Result<MemberList, Ending> {
    let bad = |why: &str| Ending::NotConnected(why.to_owned());
    let client = way.machine.grpc(&address.dial_grpc());
    let mut client = client.ok_or_else(|| bad("that is not an address"))?;
    if let Some(token) = token {
        client = client.authorized(&token).ok_or_else(|| bad(NO_HEADER))?;
    }
    Ok(client.members(query.clone()).await?)
}

impl IntoFuture for Who {
    type Output = Result<MemberPage, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.ask().boxed()
    }
}
