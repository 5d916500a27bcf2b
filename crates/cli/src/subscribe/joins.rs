//! `fanfare sub --join`: presence memberships that last as long as the command.

use fanfare_client::{Client, Error, Visit, member_data};
use fanfare_core::name::TopicName;
use fanfare_core::presence::{MAX_JOINS, MemberId, members_of};
use futures_util::future::{select_all, try_join_all};
use serde_json::value::RawValue;

use crate::args::Joins;
use crate::failure::{Failure, or_usage_error};
use crate::{connection, output};

/// The topics to join, and the member ID and data to join with.
pub struct JoinRequest {
    topics: Vec<TopicName>,
    member: Option<MemberId>,
    data: Option<Box<RawValue>>,
}

impl JoinRequest {
    pub fn read(args: &Joins) -> Result<Self, Failure> {
        let mut topics = Vec::new();
        for name in &args.join {
            let flag = format!("--join `{name}`");
            let topic = or_usage_error(&flag, name.parse())?;
            or_usage_error(&flag, members_of(&topic).map_err(|why| why.detail))?;
            if topics.contains(&topic) {
                return Err(Failure::Usage(format!("{flag}: it is given twice")));
            }
            topics.push(topic);
        }
        if topics.len() > MAX_JOINS {
            let why = "--join: at most 100 topics; split them across several commands";
            return Err(Failure::Usage(why.to_owned()));
        }
        let member = args.member.as_deref().map(str::parse).transpose();
        let data = args.data.as_deref().map(member_data).transpose();
        let data = data.map_err(|error| connection::invalid("--data", &error))?;
        let data = data.map(|data| RawValue::from_string(data.to_string()));
        Ok(Self {
            topics,
            member: or_usage_error("--member", member)?,
            data: or_usage_error("--data", data.transpose())?,
        })
    }

    pub async fn join(&self, client: &Client) -> Result<Vec<Visit>, Error> {
        let join = |topic| {
            let mut join = client.join(topic);
            if let Some(member) = &self.member {
                join = join.member(member);
            }
            if let Some(data) = &self.data {
                join = join.data(data);
            }
            join.into_future()
        };
        let memberships = try_join_all(self.topics.iter().map(join)).await?;
        for topic in &self.topics {
            output::note(&format!(
                "joined `{topic}`; `fanfare members {topic}` shows who is here"
            ));
        }
        Ok(memberships)
    }
}

/// Waits until one of the memberships fails permanently.
pub async fn ended(memberships: &[Visit]) -> Error {
    match memberships {
        [] => std::future::pending().await,
        _ => {
            select_all(memberships.iter().map(|visit| Box::pin(visit.ended())))
                .await
                .0
        }
    }
}
