//! `join` and its companions, in the URL of a stream or poll.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::presence::{Join, MAX_JOINS};
use fanfare_core::receipt::Refusal;

use super::Given;
use crate::field::{reader_topic, refused};
use crate::presence::{member_data, member_id};

/// Default of `stay`: timers of hidden tabs run once a minute.
const STAY: u64 = 75;

/// What the URL of a stream or poll joins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlJoins {
    /// They differ in their topics alone.
    pub joins: Vec<Join>,
    /// For how long a poll's member stays after the answer.
    pub stay: Duration,
}

impl UrlJoins {
    pub(super) fn read(topics: &[String], given: &Given) -> Result<Self, Refusal> {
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
