//! The driver through which the conformance suite tests this client. It reads commands as lines of
//! JSON, and prints what an application would see (`clients/conformance/README.md`).

#![expect(clippy::print_stdout, reason = "what it says is read there")]

use std::collections::HashMap;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fanfare_client::{
    Ack, Acked, Client, Delivery, Endpoints, Error, Item, Machine, Payload, Position, Publish,
    Since, Subscription, TokenRequest, Transport,
};
use fanfare_host::{Clock as _, RealClock};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

type Failed = Box<dyn std::error::Error>;
/// What a call of the token function returns.
type Token = Result<Option<String>, &'static str>;

// A single thread starts the commands in their order.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failed> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut driver: Option<Driver> = None;
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        match (&mut driver, text(&command, "do")) {
            (None, Some("connect")) => driver = Some(Driver::connect(&command)?),
            (Some(driver), Some("close")) if command.get("as").is_none() => {
                // Each message reports its own outcome.
                drop(driver.client.close().await);
                driver.tasks.close();
                driver.tasks.wait().await;
                print_line(&json!({"saw": "closed"}));
                return Ok(());
            }
            (Some(driver), Some(what)) => {
                driver.obey(what, &command)?;
                // This lets the spawned task start before the next command.
                tokio::task::yield_now().await;
            }
            (None, _) | (Some(_), None) => return Err(format!("what is {line}?").into()),
        }
    }
    Ok(())
}

struct Driver {
    client: Client,
    tasks: TaskTracker,
    /// Ends a subscription.
    ends: HashMap<String, CancellationToken>,
    /// Lets the readers that hang continue.
    released: CancellationToken,
    endpoint: Arc<TokenEndpoint>,
    timeout: Duration,
}

/// A token function that prints each call, and returns what the command `token` says.
#[derive(Default)]
struct TokenEndpoint {
    calls: Mutex<Vec<Option<oneshot::Sender<Token>>>>,
}

impl TokenEndpoint {
    fn request_token(&self, request: &TokenRequest) -> impl Future<Output = Token> + use<> {
        let (sender, token) = oneshot::channel();
        let mut calls = self.calls.lock();
        calls.push(Some(sender));
        let topics: Vec<&str> = request.topics.iter().map(|topic| topic.as_str()).collect();
        print_line(
            &json!({"saw": "token", "call": calls.len(), "why": request.reason.as_str(), "topics": topics}),
        );
        async { token.await.unwrap_or(Err("the driver has ended")) }
    }

    fn respond(&self, command: &Value) -> Option<()> {
        let index = usize::try_from(command["call"].as_u64()?)
            .ok()?
            .checked_sub(1)?;
        let call = self.calls.lock().get_mut(index)?.take()?;
        // The client may have abandoned this call.
        drop(call.send(match command["throw"] == true {
            true => Err("there is no token now"),
            false => Ok(text(command, "token").map(ToOwned::to_owned)),
        }));
        Some(())
    }
}

impl Driver {
    fn connect(command: &Value) -> Result<Self, Failed> {
        let urls: Vec<&str> = list(command, "urls").filter_map(Value::as_str).collect();
        let grpc: Vec<&str> = list(command, "grpc").filter_map(Value::as_str).collect();
        let mut client = Client::with(Machine::real(), Endpoints::read(&urls, &grpc)?);
        let (endpoint, asks) = (Arc::<TokenEndpoint>::default(), command["ask"] == true);
        if asks {
            let endpoint = Arc::clone(&endpoint);
            client = client.token_with(move |request| endpoint.request_token(&request));
        }
        if let Some(tokens) = command["tokens"].as_array() {
            client = client.token_from(tokens_of(tokens.clone()));
        }
        let transports = list(command, "transports").filter_map(Value::as_str);
        let transports: Vec<Transport> = transports
            .map(|name| match name {
                "poll" => Ok(Transport::LongPoll),
                "shortpoll" => Ok(Transport::Poll),
                name => name.parse(),
            })
            .collect::<Result<_, _>>()?;
        if !transports.is_empty() {
            client = client.transports(transports);
        }
        let timeout = millis(command, "patience");
        if let Some(timeout) = timeout {
            client = client.timeout(timeout);
        }
        if let Some(heartbeat) = millis(command, "heartbeat") {
            client = client.heartbeat(heartbeat);
        }
        let tasks = TaskTracker::new();
        if asks {
            let client = client.clone();
            tasks.spawn(async move {
                let code = client.closed().await.code().to_owned();
                print_line(&json!({"saw": "status", "state": "closed", "code": code}));
            });
            print_line(&json!({"saw": "started"}));
        }
        Ok(Self {
            client,
            tasks,
            ends: HashMap::new(),
            released: CancellationToken::new(),
            endpoint,
            timeout: timeout.unwrap_or_default(),
        })
    }

    fn obey(&mut self, what: &str, command: &Value) -> Result<(), Failed> {
        let name = text(command, "as").unwrap_or_default().to_owned();
        let topic = text(command, "topic").unwrap_or_default();
        match what {
            "subscribe" => {
                let since = text(command, "from").map(str::parse).transpose()?;
                let persists = (command["persists"] == true).then_some(self.timeout);
                let wanted = subscribe(
                    self.client.clone(),
                    topic.to_owned(),
                    since.unwrap_or_default(),
                    persists,
                );
                let hangs = (command["hangs"] == true).then(|| self.released.clone());
                let slow = millis(command, "slow").unwrap_or_default();
                let end = CancellationToken::new();
                self.ends.insert(name.clone(), end.clone());
                self.tasks.spawn(async move {
                    let read = async {
                        match wanted.await {
                            Ok(subscription) => read(&name, subscription, slow, hangs).await,
                            Err(error) => error,
                        }
                    };
                    let ended = end.run_until_cancelled(read).await;
                    // A subscription that ended with its topic or its client has not failed.
                    match ended.filter(|error| *error != Error::Ended && error.end().is_none()) {
                        Some(error) => print_line(&failure("done", &name, &error)),
                        None => print_line(&json!({"saw": "done", "as": name})),
                    }
                });
            }
            "publish" => {
                let wanted = publish(&self.client, topic, command)?;
                self.tasks
                    .spawn(async move { print_line(&outcome(&name, wanted.await)) });
            }
            "bulk" => {
                let one = |message| {
                    publish(
                        &self.client,
                        text(message, "topic").unwrap_or_default(),
                        message,
                    )
                };
                let messages: Vec<Publish> = list(command, "messages")
                    .map(one)
                    .collect::<Result<_, _>>()?;
                let client = self.client.clone();
                self.tasks.spawn(async move {
                    let results = match client.publish_many(messages).await {
                        Ok(acks) => acks.into_iter().map(Ok).collect(),
                        Err(error) => error.results,
                    };
                    let results: Vec<Value> = results
                        .into_iter()
                        .map(|result| outcome(&name, result))
                        .collect();
                    print_line(&json!({"saw": "results", "as": name, "results": results}));
                });
            }
            "stream" => {
                let mut words: Vec<Payload> = list(command, "messages")
                    .map(payload)
                    .collect::<Result<_, _>>()?;
                let last = words.pop().ok_or("a stream needs a message")?;
                let (client, topic) = (self.client.clone(), topic.to_owned());
                let (every, writer) = (
                    millis(command, "every").unwrap_or_default(),
                    command["writer"] == true,
                );
                self.tasks.spawn(async move {
                    let result = stream(&client, &topic, words, last, every, writer).await;
                    print_line(&outcome(&name, result));
                });
            }
            "token" => self.endpoint.respond(command).ok_or("no such call waits")?,
            "refresh" => {
                let client = self.client.clone();
                self.tasks.spawn(async move {
                    print_line(&match client.refresh_token().await {
                        Ok(()) => json!({"saw": "refreshed", "as": name}),
                        Err(error) => failure("failed", &name, &error),
                    });
                });
            }
            "release" => self.released.cancel(),
            "page" => {
                let mut wanted = self.client.page(topic);
                if let Some(last) = command["last"].as_u64() {
                    wanted = wanted.last(last.try_into()?);
                }
                if let Some(before) = position(command, "before")? {
                    wanted = wanted.before(before);
                }
                if let Some(at_least) = position(command, "atLeast")? {
                    wanted = wanted.at_least(at_least);
                }
                self.tasks.spawn(async move {
                    print_line(&match wanted.await {
                        Ok(page) => {
                            let positions = page.items.iter().map(|item| item.position().to_string());
                            json!({
                                "saw": "page", "as": name, "positions": positions.collect::<Vec<_>>(),
                                "head": page.head.to_string(), "more": page.more,
                            })
                        }
                        Err(error) => failure("failed", &name, &error),
                    });
                });
            }
            "retry" => self.client.retry(),
            "close" => {
                if let Some(end) = self.ends.remove(&name) {
                    end.cancel();
                }
            }
            other => return Err(format!("what is `{other}`?").into()),
        }
        Ok(())
    }
}

/// Subscribes. If it `persists`, it tries again after each failure that took as long as that
/// timeout.
async fn subscribe(
    client: Client,
    topic: String,
    since: Since,
    persists: Option<Duration>,
) -> Result<Subscription, Error> {
    // The clock is read directly: on a busy machine a timer can fire after the call has timed out.
    let clock = RealClock::new();
    loop {
        let began = clock.now();
        let result = client.subscribe(&topic).since(since).await;
        let has_timed_out =
            |timeout: Duration| clock.now().saturating_sub(began) >= timeout * 9 / 10;
        if result.is_ok() || !persists.is_some_and(has_timed_out) {
            return result;
        }
    }
}

/// Streams with a writer, or else submits each message and awaits only the ack of the last one.
async fn stream(
    client: &Client,
    topic: &str,
    words: Vec<Payload>,
    last: Payload,
    every: Duration,
    with_writer: bool,
) -> Result<Acked, Error> {
    let mut writer = with_writer.then(|| client.stream(topic));
    for word in words {
        match &mut writer {
            Some(writer) => writer.write(word).await?,
            None => drop(client.publish(topic, word).submit().await?),
        }
        sleep(every).await;
    }
    match &mut writer {
        Some(writer) => writer.end(last).await,
        None => client.publish(topic, last).await,
    }
}

/// Prints the items of a subscription, and returns why it ended.
async fn read(
    name: &str,
    mut subscription: Subscription,
    slow: Duration,
    hangs: Option<CancellationToken>,
) -> Error {
    print_line(&json!({"saw": "ready", "as": name, "head": subscription.head().to_string()}));
    loop {
        match subscription.next().await {
            Ok(Item::Message(message)) => print_line(&shown(name, &message)),
            Ok(Item::Gap(gap)) => print_line(&json!({
                "saw": "gap", "as": name, "topic": gap.topic.as_str(), "reason": gap.reason.to_string(),
                "from": gap.from.to_string(), "to": gap.to.to_string(), "missed": gap.missed,
            })),
            Err(error) => return error,
        }
        sleep(slow).await;
        if let Some(released) = &hangs {
            released.cancelled().await;
        }
    }
}

fn shown(name: &str, message: &Delivery) -> Value {
    let mut line = json!({
        "saw": "message", "as": name, "topic": message.topic.as_str(),
        "position": message.position.to_string(), "backlog": message.backlog,
    });
    let meta = &message.content.meta;
    if let Some(by) = message.by() {
        line["by"] = json!(by);
    }
    if let Some(event) = message.event() {
        line["event"] = json!(event);
    }
    if let Some(action) = meta.action() {
        line[action.member()] = json!(action.text());
    }
    if !meta.tags.is_empty() {
        line["tags"] = meta
            .tags
            .iter()
            .map(|(key, value)| (key, json!(value)))
            .collect();
    }
    match (meta.content_type.is_json(), message.text()) {
        (true, _) => line["data"] = message.json().unwrap_or_default(),
        (false, Ok(text)) if message.content_type().starts_with("text/") => {
            line["content_type"] = json!(message.content_type());
            line["data"] = json!(text);
        }
        (false, _) => {
            line["content_type"] = json!(message.content_type());
            line["data_base64"] = json!(BASE64.encode(message.bytes()));
        }
    }
    line
}

fn payload(command: &Value) -> Result<Payload, Failed> {
    if let Some(bytes) = text(command, "data_base64") {
        return Ok(BASE64.decode(bytes)?.into());
    }
    let data = &command["data"];
    Ok(match (text(command, "type"), data.as_str()) {
        (None, Some(text)) => text.into(),
        (None, None) => data.into(),
        (Some(kind), Some(text)) if !kind.contains("json") => Payload::new(kind, text.to_owned())?,
        (Some(kind), _) => Payload::new(kind, data.to_string())?,
    })
}

fn publish(client: &Client, topic: &str, command: &Value) -> Result<Publish, Failed> {
    let mut wanted = client.publish(topic, payload(command)?);
    if let Some(key) = text(command, "key") {
        wanted = wanted.key(key);
    }
    if let Some(event) = text(command, "event") {
        wanted = wanted.event(event);
    }
    for (key, value) in command["tags"].as_object().into_iter().flatten() {
        wanted = wanted.tag(key, value.as_str().unwrap_or_default());
    }
    if let Some(head) = position(command, "expect")? {
        wanted = wanted.expect(head);
    }
    if let Some(reason) = text(command, "end") {
        wanted = wanted.end(reason.parse()?);
    }
    if let Some(name) = text(command, "set") {
        wanted = wanted.set(name);
    }
    if let Some(name) = text(command, "unset") {
        wanted = wanted.unset(name);
    }
    if let Some(value) = position(command, "expect_value")? {
        wanted = wanted.expect_value(value);
    }
    if let Some(subject) = text(command, "author") {
        wanted = wanted.author(subject);
    }
    if text(command, "ack") == Some("none") {
        wanted = wanted.ack(Ack::None);
    }
    Ok(wanted)
}

/// A function that returns the tokens of a command, one a call, and then the last one again and
/// again.
fn tokens_of(tokens: Vec<Value>) -> impl Fn() -> Ready<Token> {
    let calls = AtomicUsize::new(0);
    move || {
        let call = calls.fetch_add(1, Ordering::Relaxed);
        let token = tokens.get(call).or(tokens.last());
        let token = token.and_then(Value::as_str);
        ready(match token {
            Some("throw") => Err("there is no token now"),
            token => Ok(token.map(ToOwned::to_owned)),
        })
    }
}

fn outcome(name: &str, result: Result<Acked, Error>) -> Value {
    match result {
        Ok(acked) => json!({
            "saw": "acked", "as": name, "position": acked.position.map(|at| at.to_string()),
            "reached": acked.reached.as_str(), "duplicate": acked.duplicate,
        }),
        Err(error) => failure("failed", name, &error),
    }
}

fn failure(saw: &str, name: &str, error: &Error) -> Value {
    json!({"saw": saw, "as": name, "code": error.code(), "outcome": error.outcome().as_str(), "detail": error.to_string()})
}

fn print_line(line: &Value) {
    println!("{line}");
}

fn text<'a>(command: &'a Value, member: &str) -> Option<&'a str> {
    command[member].as_str()
}

fn list<'a>(command: &'a Value, member: &str) -> impl Iterator<Item = &'a Value> {
    command[member].as_array().into_iter().flatten()
}

fn millis(command: &Value, member: &str) -> Option<Duration> {
    command[member].as_u64().map(Duration::from_millis)
}

fn position(command: &Value, member: &str) -> Result<Option<Position>, Failed> {
    Ok(text(command, member).map(str::parse).transpose()?)
}
