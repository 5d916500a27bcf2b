//! The queries for channels, their attributes and their users.

use std::collections::BTreeMap;

use fanfare_core::receipt::Refusal;
use fanfare_core::seek::Before;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use super::Request;
use crate::cluster::Topics;
use crate::problem::invalid;
use crate::pusher::channel::{Channel, Kind, topic_prefix};
use crate::pusher::event::Event;
use crate::pusher::{TRANSPORT, cache};

/// The number of channels whose leaders one request queries at a time.
const CONCURRENCY: usize = 32;

/// The requested attributes of a channel. Those that its kind does not have are left out.
#[derive(Clone, Copy, Default)]
pub(super) struct Attributes {
    occupied: bool,
    subscription_count: bool,
    user_count: bool,
    cache: bool,
}

impl Attributes {
    pub(super) fn parse(info: &str) -> Self {
        let has = |name| info.split(',').any(|part| part.trim() == name);
        Self {
            occupied: has("occupied"),
            subscription_count: has("subscription_count"),
            user_count: has("user_count"),
            cache: has("cache"),
        }
    }
}

impl Request {
    fn channel(&self) -> Result<Channel, Refusal> {
        Channel::parse(self.app.id(), &self.call.param("channel"))
    }

    fn attributes(&self) -> Attributes {
        Attributes::parse(self.query.get("info").unwrap_or_default())
    }
}

pub(super) async fn list(request: Request) -> Result<Value, Refusal> {
    let filter = request.query.get("filter_by_prefix").unwrap_or_default();
    // A name and its topic are the same only up to the first dot, which may be escaped.
    let prefix = topic_prefix(request.app.id()) + filter.split('.').next().unwrap_or_default();
    let occupied = request
        .cluster()
        .subscribers(TRANSPORT, Topics::Prefix(prefix))
        .await?;
    // The cached events of all channels could be too large for one response.
    let wanted = Attributes {
        cache: false,
        ..request.attributes()
    };
    let (mut names, mut rows) = (Vec::new(), Vec::new());
    for (topic, subscribers) in occupied {
        let channel = Channel::of_topic(&topic);
        if channel.kind() != Kind::User && channel.name().starts_with(filter) {
            names.push(channel.name().into_owned());
            rows.push((channel, wanted, subscribers));
        }
    }
    let infos = read_all(&request, rows).await?;
    Ok(json!({"channels": Value::from_iter(names.into_iter().zip(infos))}))
}

pub(super) async fn show(request: Request) -> Result<Value, Refusal> {
    // soketi reports the count without being asked.
    let info = request.query.get("info").unwrap_or("subscription_count");
    let wanted = Attributes {
        occupied: true,
        ..Attributes::parse(info)
    };
    let mut infos = describe(&request, vec![(request.channel()?, wanted)]).await?;
    Ok(infos.pop().unwrap_or_default())
}

pub(super) async fn users(request: Request) -> Result<Value, Refusal> {
    let channel = request.channel()?;
    if channel.kind() != Kind::Presence {
        return Err(invalid("only presence channels have users"));
    }
    let members = request.cluster().members(channel.topic()).await?.members;
    let format = request.app.id_format();
    let users = members
        .iter()
        .map(|member| json!({"id": format.apply(member.id.as_str())}));
    Ok(json!({"users": Value::from_iter(users)}))
}

/// Returns an object of attributes for each of the channels.
pub(super) async fn describe(
    request: &Request,
    channels: Vec<(Channel, Attributes)>,
) -> Result<Vec<Value>, Refusal> {
    let mut counted = Vec::new();
    for (channel, wanted) in &channels {
        if wanted.occupied || wanted.subscription_count {
            counted.push(channel.topic().to_string());
        }
    }
    let counts = match counted.is_empty() {
        true => BTreeMap::new(),
        false => {
            request
                .cluster()
                .subscribers(TRANSPORT, Topics::Named(counted))
                .await?
        }
    };
    let rows = channels.into_iter().map(|(channel, wanted)| {
        let subscribers = counts.get(channel.topic()).copied().unwrap_or(0);
        (channel, wanted, subscribers)
    });
    read_all(request, rows.collect()).await
}

async fn read_all(
    request: &Request,
    rows: Vec<(Channel, Attributes, u64)>,
) -> Result<Vec<Value>, Refusal> {
    let infos = stream::iter(rows)
        .map(|(channel, wanted, subscribers)| read(request, channel, wanted, subscribers));
    infos.buffered(CONCURRENCY).try_collect().await
}

async fn read(
    request: &Request,
    channel: Channel,
    wanted: Attributes,
    subscribers: u64,
) -> Result<Value, Refusal> {
    let (edge, mut info) = (request.call.edge(), json!({}));
    if wanted.occupied {
        info["occupied"] = (subscribers > 0).into();
    }
    if wanted.subscription_count {
        info["subscription_count"] = subscribers.into();
    }
    if wanted.user_count && channel.kind() == Kind::Presence {
        info["user_count"] = request
            .cluster()
            .member_count(channel.topic())
            .await?
            .into();
    }
    if wanted.cache
        && channel.is_cache()
        && let Some(last) =
            cache::last_event(edge, &request.principal, &channel, Before::End).await?
        && let Some(event) = Event::of(&last.content)
    {
        let ttl = cache::time_to_live(edge, &channel, &last);
        info["cache"] = json!({"data": event.data, "ttl": ttl.as_secs()});
    }
    Ok(info)
}
