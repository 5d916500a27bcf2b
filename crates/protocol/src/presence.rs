//! Presence as text: a member's data, joins in a URL, and the question `GET /v1/members` with its answer as JSON and HTML.
//! The frames of a WebSocket are in `json`.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::presence::{
    Counts, Join, MAX_JOINS, Member, MemberData, MemberId, MemberList, MemberQuery,
};
use fanfare_core::receipt::Refusal;
use serde_json::Value;

use crate::field::{reader_topic, refused};
use crate::html::{put_attribute, put_escaped};
use crate::json::{Malformed, Members, Wrong, mend_halves, put_minified, put_plain, read_string};
use crate::query::{BodyFormat, Given, pairs, put_encoded, unknown};

/// Most levels of a member's data. It stands deep in lists, and must not make them too deep for any reader.
const DEPTH: usize = 32;
/// Default of `stay`: timers of hidden tabs run once a minute.
const STAY: u64 = 75;

/// Checks what a member says of itself, and takes the white space out. It goes into the lists of everybody, so it must be JSON
/// that every reader takes.
pub fn member_data(json: &str) -> Result<MemberData, Refusal> {
    let mut whole = json.as_bytes().to_vec();
    mend_halves(&mut whole);
    let value: Value = serde_json::from_slice(&whole).map_err(|why| {
        refused(
            "data",
            format_args!("must be JSON, such as {{\"name\":\"Anna\"}}: {why}"),
        )
    })?;
    if depth(&value) > DEPTH {
        return Err(refused(
            "data",
            format_args!("can have at most {DEPTH} levels"),
        ));
    }
    let mut compact = Vec::with_capacity(whole.len());
    put_minified(&mut compact, &whole);
    MemberData::of_compact(&String::from_utf8_lossy(&compact)).map_err(|why| refused("data", why))
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(rows) => 1 + rows.iter().map(depth).max().unwrap_or(0),
        Value::Object(rows) => 1 + rows.values().map(depth).max().unwrap_or(0),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn member_id(text: &str, field: &str) -> Result<MemberId, Refusal> {
    text.parse().map_err(|why| refused(field, why))
}

/// What the URL of a stream or poll joins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlJoins {
    /// They differ in their topics alone.
    pub joins: Vec<Join>,
    /// For how long a poll's member stays after the answer.
    pub stay: Duration,
}

impl UrlJoins {
    pub(crate) fn read(topics: &[String], given: &Given) -> Result<Self, Refusal> {
        if topics.is_empty() {
            let mut names = ["member", "guest", "data", "stay"].into_iter();
            return match names.find(|name| given.get(name).is_some()) {
                Some(name) => Err(refused(name, "can only be used with `join`")),
                None => Ok(Self::default()),
            };
        }
        if topics.len() > MAX_JOINS {
            let why = format!("there can be at most {MAX_JOINS} joins");
            return Err(Refusal::new(Code::LimitExceeded, why).field("join"));
        }
        let member = given.get("member").map(|id| member_id(id, "member"));
        let (member, guest) = (member.transpose()?, given.flag("guest")?);
        let data = given.get("data").map(member_data).transpose()?;
        let join = |topic: &String| {
            Ok(Join {
                topic: reader_topic(topic).map_err(|why| why.field("join"))?,
                member: member.clone(),
                guest,
                data: data.clone(),
            })
        };
        Ok(Self {
            joins: topics.iter().map(join).collect::<Result<_, Refusal>>()?,
            stay: Duration::from_secs(given.seconds("stay", 0, 300)?.unwrap_or(STAY)),
        })
    }

    /// Gives each parameter that says the same.
    pub(crate) fn put(&self, put: &mut impl FnMut(&str, &str)) {
        let Some(first) = self.joins.first() else {
            return;
        };
        for join in &self.joins {
            put("join", join.topic.as_str());
        }
        if let Some(member) = &first.member {
            put("member", member.as_str());
        }
        if first.guest {
            put("guest", "true");
        }
        if let Some(data) = &first.data {
            put("data", data.as_str());
        }
        if self.stay.as_secs() != STAY {
            put("stay", &self.stay.as_secs().to_string());
        }
    }
}

/// What the URL of `GET /v1/members` says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembersQuery {
    pub query: MemberQuery,
    pub format: BodyFormat,
    /// How often a page asks again; only as HTML.
    pub follow: Option<Duration>,
}

impl MembersQuery {
    /// Reads the part of a URL after `?`. `accept` is the header.
    pub fn read(query: &str, accept: Option<&str>) -> Result<Self, Refusal> {
        const KNOWN: &[&str] = &["topic", "limit", "after", "member", "format", "follow"];
        let (mut given, mut members) = (Given::default(), Vec::new());
        for pair in pairs(query) {
            match pair? {
                (name, id) if name == "member" => members.push(member_id(&id, "member")?),
                (name, value) if KNOWN.contains(&&*name) => given.put(name, value)?,
                (name, _) => return Err(unknown(&name, KNOWN)),
            }
        }
        let topic = given.get("topic");
        let topic = topic.ok_or_else(|| refused("topic", "this parameter is required"))?;
        let limit = given.number("limit", 0, MemberQuery::MAX_LIMIT.into())?;
        let query = MemberQuery {
            topic: reader_topic(topic)?,
            limit: limit
                .and_then(|n| n.try_into().ok())
                .unwrap_or(MemberQuery::LIMIT),
            after: given
                .get("after")
                .map(|id| member_id(id, "after"))
                .transpose()?,
            members,
        };
        query.check()?;
        let (format, follow) = given.format(accept)?;
        Ok(Self {
            query,
            format,
            follow,
        })
    }

    /// The URL that asks the same. `base` is the configured base path.
    pub fn url(&self, base: &str) -> String {
        let MemberQuery {
            topic,
            limit,
            after,
            members,
        } = &self.query;
        let mut out = format!("{base}/v1/members?topic=").into_bytes();
        put_encoded(&mut out, topic.as_str());
        if *limit != MemberQuery::LIMIT {
            put_plain(&mut out, format_args!("&limit={limit}"));
        }
        let after = after.iter().map(|id| ("after", id));
        for (name, id) in after.chain(members.iter().map(|id| ("member", id))) {
            put_plain(&mut out, format_args!("&{name}="));
            put_encoded(&mut out, id.as_str());
        }
        if self.format == BodyFormat::Html {
            put_plain(&mut out, "&format=html");
        }
        if let Some(follow) = self.follow {
            put_plain(&mut out, format_args!("&follow={}", follow.as_secs()));
        }
        // Everything in it is ASCII.
        String::from_utf8(out).unwrap_or_default()
    }
}

/// Appends an answer as HTML. A member's text is `data.name` if that is a string, else its id.
pub fn put_html(out: &mut Vec<u8>, topic: &TopicName, list: &MemberList) {
    out.extend_from_slice(b"<ul class=\"fanfare-members\"");
    put_attribute(out, "data-topic", topic.as_str());
    match list.counts {
        Some(counts) => put_plain(out, format_args!(" data-count=\"{}\"", counts.count)),
        None => put_attribute(out, "data-settling", "true"),
    }
    if list.partial {
        put_attribute(out, "data-partial", "true");
    }
    out.push(b'>');
    for Member { id, data } in &list.members {
        let data = data
            .as_ref()
            .and_then(|data| Members::read(data.as_str().as_bytes()));
        let name = data.and_then(|mut data| data.text("name").ok().flatten());
        out.extend_from_slice(b"<li");
        put_attribute(out, "data-member", id.as_str());
        out.push(b'>');
        put_escaped(out, name.as_deref().unwrap_or(id.as_str()));
        out.extend_from_slice(b"</li>");
    }
    out.extend_from_slice(b"</ul>");
}

/// A list, a change, or an answer of `GET /v1/members`, as a client received it. What it does not have is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedMembers {
    pub list: MemberList,
    pub joined: Vec<Member>,
    pub updated: Vec<Member>,
    pub left: Vec<MemberId>,
}

impl ReceivedMembers {
    /// Reads the payload of `$members` or `$change`, or the body of an answer.
    pub fn read(json: &[u8]) -> Result<Self, Malformed> {
        let mut all = Members::read(json).ok_or(Malformed::NotAnObject)?;
        let guests = all.number("guests")?.unwrap_or(0);
        let id = |raw| read_string(raw).and_then(|id| id.parse().ok());
        let left = all.array("left")?.unwrap_or_default().into_iter().map(id);
        let left = left.collect::<Option<_>>();
        Ok(Self {
            list: MemberList {
                counts: all.number("count")?.map(|count| Counts { count, guests }),
                partial: all.flag("partial")?,
                members: read_members(&mut all, "members")?,
                more: all.flag("more")?,
            },
            joined: read_members(&mut all, "joined")?,
            updated: read_members(&mut all, "updated")?,
            left: left.ok_or_else(|| Wrong::new("left", "must be a list of ids"))?,
        })
    }
}

fn read_members(all: &mut Members<'_>, name: &'static str) -> Result<Vec<Member>, Wrong> {
    let member = |raw: &str| {
        let one = Members::read(raw.as_bytes());
        let mut one = one.ok_or_else(|| Wrong::new(name, "must be a list of objects"))?;
        let data = one.raw("data").map(MemberData::of_compact).transpose();
        Ok(Member {
            id: one.need_parsed("id")?,
            data: data.map_err(|why| Wrong::new("data", why.to_string()))?,
        })
    };
    let rows = all.array(name)?.unwrap_or_default();
    rows.into_iter().map(member).collect()
}
