//! Validates member data, renders member lists as HTML, and decodes them for clients. The URL
//! parameters for presence are in `query`, and its frames are in `json`.

use fanfare_types::limit::MAX_DATA_DEPTH;
use fanfare_types::name::TopicName;
use fanfare_types::presence::{Counts, Member, MemberData, MemberId, MemberList};
use fanfare_types::receipt::Refusal;
use serde_json::Value;

use crate::field::refused;
use crate::html::{put_attribute, put_escaped};
use crate::json::{
    InvalidMember, Malformed, Members, depth_exceeded, put_minified, put_plain, put_unescaped,
    read_string, replace_lone_surrogates,
};

/// Validates and minifies a member's data.
pub fn member_data(json: &str) -> Result<MemberData, Refusal> {
    MemberData::of_compact(&String::from_utf8_lossy(&compact(json)?))
        .map_err(|why| refused("data", why))
}

/// Like [`member_data`], for a dialect's member. The edge applies `presence.max_info` to it.
pub fn member_info(json: &str) -> Result<MemberData, Refusal> {
    let mut info = compact(json)?;
    // PHP writes six bytes for each letter that is not ASCII.
    if info.len() > MemberData::MAX_LEN {
        let escaped = std::mem::take(&mut info);
        put_unescaped(&mut info, &escaped);
    }
    MemberData::of_info(&String::from_utf8_lossy(&info)).ok_or_else(|| {
        let (size, max) = (info.len(), MemberData::MAX_INFO_LEN);
        refused(
            "data",
            format_args!("has {size} bytes, and `presence.max_info` can allow at most {max}"),
        )
    })
}

/// The data goes into everyone's member lists, so it must be JSON that every parser accepts.
fn compact(json: &str) -> Result<Vec<u8>, Refusal> {
    let mut whole = json.as_bytes().to_vec();
    replace_lone_surrogates(&mut whole);
    serde_json::from_slice::<Value>(&whole).map_err(|why| {
        refused(
            "data",
            format_args!("must be JSON, such as {{\"name\":\"Anna\"}}: {why}"),
        )
    })?;
    // The text is what is stored. The parsed value can be shallower, because a repeated key replaces the earlier one.
    if depth_exceeded(&whole, MAX_DATA_DEPTH).is_some() {
        return Err(refused(
            "data",
            format_args!("can have at most {MAX_DATA_DEPTH} levels"),
        ));
    }
    let mut compact = Vec::with_capacity(whole.len());
    put_minified(&mut compact, &whole);
    Ok(compact)
}

pub(crate) fn member_id(text: &str, field: &str) -> Result<MemberId, Refusal> {
    text.parse().map_err(|why| refused(field, why))
}

/// Appends a member list as HTML. A member's text is `data.name` if that is a string, or else its
/// id.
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

/// A member list, a change, or a response of `GET /v1/members`. Absent fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedMembers {
    pub list: MemberList,
    pub joined: Vec<Member>,
    pub updated: Vec<Member>,
    pub left: Vec<MemberId>,
}

impl ReceivedMembers {
    /// Reads the payload of `$members` or `$change`, or the body of a response.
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
            left: left.ok_or_else(|| InvalidMember::new("left", "must be a list of ids"))?,
        })
    }
}

fn read_members(all: &mut Members<'_>, name: &'static str) -> Result<Vec<Member>, InvalidMember> {
    let member = |raw: &str| {
        let one = Members::read(raw.as_bytes());
        let mut one = one.ok_or_else(|| InvalidMember::new(name, "must be a list of objects"))?;
        let read = |json: &str| {
            MemberData::of_info(json).ok_or_else(|| InvalidMember::new("data", "is too long"))
        };
        let data = one.raw("data").map(read).transpose();
        Ok(Member {
            id: one.need_parsed("id")?,
            data: data?,
        })
    };
    let rows = all.array(name)?.unwrap_or_default();
    rows.into_iter().map(member).collect()
}
