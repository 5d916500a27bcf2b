//! Clients of topics with state. Writers set, unset, update and delete values, and trim the log. Readers
//! keep a map as the libraries do: they load it, apply each change, and load it again after any gap.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use fanfare_checker::{Event, Value, hash};
use fanfare_client::{EventName, Message, PatternRules, Position, Since, TopicName};
use fanfare_core::message::Action;
use fanfare_core::name::ValueName;
use fanfare_core::rule::StateRule;
use fanfare_core::state::StateRequest;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, try_join, try_join_all};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::caller::{Caller, RESPONSE_TIMEOUT, wire_position};
use super::session::{Item, Session};
use super::{ActionLoad, STATE_PREFIX, draft_name};
use crate::grpc::pb;
use crate::grpc::pb::history_client::HistoryClient;
use crate::wire::credential::authorized;
use crate::wire::http::{HttpResponse, get_as, query};
use crate::wire::seen::{Seen, position, text};
use crate::{Environment, checker_position, nanos};

const TOPICS: u64 = 2;
const RETAIN_COUNT: u64 = 100;
/// Writers contend for the hot names. The value of a cold one outlives its message, and many merges.
const HOT_NAMES: u64 = 3;
const COLD_NAMES: u64 = 20;

/// The values of a topic at a position.
struct Map {
    head: Position,
    values: BTreeMap<String, Value>,
}

impl Map {
    fn new(head: Position) -> Self {
        let values = BTreeMap::new();
        Self { head, values }
    }

    fn insert(&mut self, name: &ValueName, at: Position, payload: &[u8]) {
        let value = Value {
            name: name.as_str().to_owned(),
            offset: at.offset.0,
            draft: draft_name(payload, Some(&Action::Set(name.clone()))),
            hash: hash(payload),
        };
        self.values.insert(value.name.clone(), value);
    }

    fn apply(&mut self, message: &Message) -> Result<()> {
        let (meta, payload) = (&message.content.meta, &message.content.payload);
        self.head = message.position;
        if let Some(name) = meta.set() {
            self.insert(name, message.position, payload);
        } else if let Some(name) = meta.unset() {
            self.values.remove(name.as_str());
        } else if meta.event.as_ref().map(EventName::as_str) == Some(EventName::DELETED) {
            let announcement: serde_json::Value = serde_json::from_slice(payload)?;
            let deleted = position(&announcement, "position")?.offset.0;
            self.values.retain(|_, value| value.offset != deleted);
        }
        Ok(())
    }

    fn event(&self, topic: &TopicName, asked: Option<u64>, name: Option<&ValueName>) -> Event {
        Event::State {
            topic: topic.to_string(),
            head: checker_position(self.head),
            asked,
            name: name.map(|name| name.as_str().to_owned()),
            values: self.values.values().cloned().collect(),
        }
    }
}

pub(super) fn rules() -> PatternRules {
    let mut rules = PatternRules::default();
    rules.rules.retain_count = Some(RETAIN_COUNT);
    rules.state = Some(StateRule::Shared);
    rules
}

pub(super) fn run(
    counts: ActionLoad,
    env: Environment,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<()>> {
    let written = CancellationToken::new();
    let writer = |n| write(Caller::new("setter", n, &env), stop.clone()).boxed();
    let writers = Vec::from_iter((0..counts.state_writers).map(writer));
    let reader = |n| read(Caller::new("viewer", n, &env), n as u64, written.clone()).boxed();
    let readers = Vec::from_iter((0..counts.state_readers).map(reader));
    let writing = async move {
        let _written = written.drop_guard();
        try_join_all(writers).await?;
        stop.cancelled().await;
        anyhow::Ok(())
    };
    Box::pin(async move { try_join(writing, try_join_all(readers)).await.map(drop) })
}

fn topic(env: &Environment, n: u64) -> Result<TopicName> {
    Ok(format!("{STATE_PREFIX}{}", env.events.in_round(n % TOPICS)).parse()?)
}

async fn write(mut writer: Caller, stop: CancellationToken) -> Result<()> {
    let with_deletions = topic(&writer.env, 0)?;
    while !stop.is_cancelled() {
        let topic = topic(&writer.env, writer.below(TOPICS))?;
        let name = if writer.below(4) == 0 {
            format!("cold.{}", writer.below(COLD_NAMES))
        } else {
            format!("hot.{}", writer.below(HOT_NAMES))
        };
        let name: ValueName = name.parse()?;
        let mut expect_value = None;
        if writer.below(3) == 0 {
            let mut request = StateRequest::new(topic.clone());
            request.name = Some(name.clone());
            let map = load(&mut writer, &request).await?;
            let value = map.values.get(name.as_str());
            let at = value.map(|value| Position::new(map.head.epoch.0, value.offset));
            expect_value = Some(at.unwrap_or(Position::NONE));
        }
        // Other writers may change the value meanwhile.
        sleep(writer.millis_below(400)).await;
        let action = if writer.below(4) == 0 {
            Action::Unset(name)
        } else {
            Action::Set(name)
        };
        let Some(at) = writer.publish(&topic, Some(action), expect_value).await? else {
            continue;
        };
        let chance = writer.below(30);
        if chance == 0 {
            writer.trim(&topic, at).await?;
        } else if chance <= 3 && topic == with_deletions {
            writer.delete(&topic, at).await?;
        }
    }
    Ok(())
}

/// Follows the `n`-th topic until the writers have finished, and the map has their last change.
async fn read(mut reader: Caller, n: u64, written: CancellationToken) -> Result<()> {
    let mut request = StateRequest::new(topic(&reader.env, n)?);
    let topic = request.topic.clone();
    loop {
        let mut map = load(&mut reader, &request).await?;
        let sub = reader.unique_name();
        loop {
            let lasts = reader.millis_below(8_000);
            let session = Session::open(&reader, &sub, &topic, Since::After(map.head), lasts)?;
            let gap = follow(session, &mut map, &topic, &reader.env, &written).await?;
            reader.record(map.event(&topic, None, None));
            if written.is_cancelled() && has_all(&map, &topic, &reader.env) {
                return Ok(());
            }
            let why = format!("the map of {topic} is at {}", map.head);
            reader.switch_node(why).await?;
            if gap.is_some() {
                request.min_position = gap.filter(|to| to.offset.0 > 0);
                break;
            }
            let absence = Duration::from_secs([0, 0, 1, 5][reader.below(4) as usize]);
            written.run_until_cancelled(sleep(absence)).await;
            // A page that is reloaded begins without a map.
            if reader.below(3) == 0 {
                break;
            }
        }
    }
}

fn has_all(map: &Map, topic: &TopicName, env: &Environment) -> bool {
    let acked = env.events.acked(topic.as_str());
    acked.is_none_or(|acked| acked.offset <= map.head.offset)
}

/// Applies the changes of one session. If it ends with a gap, returns the end of that.
async fn follow(
    mut session: Session,
    map: &mut Map,
    topic: &TopicName,
    env: &Environment,
    written: &CancellationToken,
) -> Result<Option<Position>> {
    loop {
        // Read this first, so that a stop after the check below still wakes the loop.
        let was_written = written.is_cancelled();
        if was_written && has_all(map, topic, env) {
            return Ok(None);
        }
        let item = tokio::select! { biased;
            item = session.next() => item,
            () = written.cancelled(), if !was_written => continue,
        };
        match item {
            Some(Item::Attached) => {}
            Some(Item::Message(message)) => map.apply(&message)?,
            Some(Item::Gap) => return Ok(session.at),
            Some(Item::End) => bail!("{topic} has ended, although it has no such rule"),
            None => return Ok(None),
        }
    }
}

/// Reads all values of a topic for the checker.
pub(super) async fn record(caller: &mut Caller, topic: &TopicName) -> Result<()> {
    let request = StateRequest::new(topic.clone());
    load(caller, &request).await.map(drop)
}

/// Reads a state over HTTP or gRPC, and records it.
async fn load(caller: &mut Caller, request: &StateRequest) -> Result<Map> {
    loop {
        let asked = nanos(caller.env.events.now());
        let reading = if caller.below(2) == 0 {
            over_http(caller, request).boxed()
        } else {
            over_grpc(caller, request).boxed()
        };
        let response = timeout(RESPONSE_TIMEOUT, reading).await;
        let why = match response.context("no response").flatten() {
            Ok(map) => {
                caller.record(map.event(&request.topic, Some(asked), request.name.as_ref()));
                return Ok(map);
            }
            Err(why) => format!("the state of {}: {why:#}", request.topic),
        };
        caller.switch_node(why).await?;
    }
}

async fn over_http(caller: &Caller, request: &StateRequest) -> Result<Map> {
    let (edge, at_least) = (caller.node()?.edge, request.min_position);
    let at_least = at_least.map(|at| at.to_string());
    let mut pairs = vec![("topic", request.topic.as_str())];
    pairs.extend(request.name.as_ref().map(|name| ("name", name.as_str())));
    pairs.extend(at_least.as_deref().map(|at| ("min_position", at)));
    let path = format!("/v1/state?{}", query(&pairs));
    let stream = caller.env.machine.connector.connect(&edge).await?;
    let response = get_as(&caller.env.machine, stream, &edge, &path).await?;
    let body = HttpResponse::read(response).await?.json()?;
    let mut map = Map::new(position(&body, "head")?);
    for item in body["items"].as_array().context("there are no items")? {
        let Seen::Message(message) = Seen::from_json(item)? else {
            bail!("not a value: {item}");
        };
        let name: ValueName = text(item, "set")?.parse()?;
        map.insert(&name, message.position, &message.payload);
    }
    Ok(map)
}

async fn over_grpc(caller: &mut Caller, request: &StateRequest) -> Result<Map> {
    let request = pb::StateRequest {
        topic: request.topic.to_string(),
        name: (request.name.as_ref()).map_or_else(String::new, |name| name.as_str().to_owned()),
        prefix: String::new(),
        min_position: request.min_position.map(wire_position),
    };
    let mut client = HistoryClient::new(caller.channel().await?);
    let request = authorized(&caller.env.machine, request);
    let state = client.state(request).await?.into_inner();
    let mut map = Map::new(crate::wire::grpc::position(state.head)?);
    for value in state.values {
        let at = crate::wire::grpc::position(value.position)?;
        let name: ValueName = value.set.parse()?;
        map.insert(&name, at, &value.payload);
    }
    Ok(map)
}
