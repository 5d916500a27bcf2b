//! Executes the steps of a scenario, and reports each to the checker before it takes effect.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::Position;
use fanfare_checker::application::{Call, CallKind, Event, Start, Subscribe, Topic, TopicKind};
use serde_json::{Value, json};

use super::{Completed, Run};
use crate::conform::random::payload::Message;
use crate::conform::random::scenario::{Handler, Step};
use crate::conform::relay::Weather;

/// A login follows a logout after at least this long.
const BETWEEN_USERS: Duration = Duration::from_millis(200);

impl Run<'_> {
    pub(super) async fn step(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Subscribe {
                name,
                topic,
                from,
                handler,
            } => self.subscribe(name, topic, *from, *handler),
            Step::Unsubscribe(name) => {
                self.subscribed.remove(name);
                self.see(Event::Unsubscribe { name: name.clone() });
                self.tell(json!({"do": "close", "as": name}));
            }
            Step::Publish(message) => drop(self.publish_one(message)),
            Step::Bulk(messages) => {
                self.totals.count("bulk calls");
                let name = self.name('k');
                let messages = self.call(&name, CallKind::Bulk, messages);
                self.tell(json!({"do": "bulk", "as": name, "messages": messages}));
            }
            Step::Stream {
                words,
                every,
                writer,
            } => {
                self.totals.count(if *writer {
                    "streams with a writer"
                } else {
                    "streams without a writer"
                });
                let (name, writing) = (self.name('w'), *every * u32::try_from(words.len())?);
                let messages = self.call(&name, CallKind::Stream(writing), words);
                self.tell(json!({
                    "do": "stream", "as": name, "topic": words[0].topic.name, "messages": messages,
                    "every": every.as_millis(), "writer": writer,
                }));
            }
            Step::Page(topic) => {
                self.totals.count("pages");
                let name = self.name('q');
                self.call(&name, CallKind::Page(topic.clone()), &[]);
                self.tell(json!({"do": "page", "as": name, "topic": topic.name, "last": 2}));
            }
            Step::Refresh => drop(self.refresh()),
            Step::Retry => self.tell(json!({"do": "retry"})),
            Step::Grant(room) => self.set_room(*room, true),
            Step::Remove(room) => self.set_room(*room, false),
            Step::Revoke => self.revoke().await?,
            Step::LogIn(user) => self.log_in(user).await?,
            Step::Replace(user) => {
                self.totals.count(if user.is_some() {
                    "user switches"
                } else {
                    "sign-outs"
                });
                self.note(&format!("the user is replaced by {user:?}"));
                self.issuer.set_user(user.clone());
            }
            Step::Token(mishap) => self.issuer.set_mishap(Some(*mishap), self.began.elapsed()),
            Step::Strike(fault) => {
                self.totals.count("cuts and delays");
                self.note(&format!("open connections: {fault:?}"));
                self.stage.relay.strike(*fault);
            }
            Step::Turn(weather) => {
                if *weather != Weather::Fair {
                    self.totals.count("outages");
                }
                self.note(&format!("new connections: {weather:?}"));
                self.stage.relay.turn(*weather);
            }
            Step::Kill(node) => {
                let (backend, node) = (Arc::clone(self.stage.backend), *node);
                self.tasks
                    .spawn(async move { backend.kill(node).await.map(Completed::Killed) });
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, name: &str, topic: &Topic, planned: Start, handler: Handler) {
        let head = self.heads.get(&topic.name);
        let (from, text) = match (planned, head) {
            (Start::After(back), Some(head)) => {
                let offset = head.offset.saturating_sub(back);
                (
                    Start::After(offset),
                    Position { offset, ..*head }.to_string(),
                )
            }
            (Start::After(_) | Start::Latest, _) => (Start::Latest, "latest".to_owned()),
            (Start::Earliest, _) => (planned, "earliest".to_owned()),
            (Start::First, _) => (planned, "first".to_owned()),
            (Start::Last(count), _) => (planned, format!("last:{count}")),
        };
        let mut command = json!({"do": "subscribe", "as": name, "topic": topic.name, "from": text, "persists": true});
        match handler {
            Handler::Quick => {}
            Handler::Slow => command["slow"] = json!(30),
            Handler::Throws => command["fails"] = json!(true),
            Handler::Hangs => command["hangs"] = json!(true),
        }
        self.totals
            .count(&format!("subscriptions with a handler: {handler:?}"));
        if topic.kind != TopicKind::Invalid {
            self.subscribed.insert(name.to_owned(), topic.clone());
        }
        let (name, topic, hangs) = (name.to_owned(), topic.clone(), handler == Handler::Hangs);
        self.see(Event::Subscribe(Subscribe {
            name,
            topic,
            from,
            hangs,
        }));
        self.tell(command);
    }

    /// Has the client publish a message, and returns the name of the call.
    pub(super) fn publish_one(&mut self, message: &Message) -> String {
        for mut command in self.call(
            &message.id,
            CallKind::Publish,
            std::slice::from_ref(message),
        ) {
            command["do"] = json!("publish");
            command["as"] = json!(message.id);
            self.tell(command);
        }
        message.id.clone()
    }

    /// Has the client fetch a token, and returns the name of the call.
    pub(super) fn refresh(&mut self) -> String {
        let name = self.name('r');
        self.call(&name, CallKind::Refresh, &[]);
        self.tell(json!({"do": "refresh", "as": name}));
        name
    }

    /// Reports a call to the checker, and returns its messages in the driver's format.
    fn call(&mut self, name: &str, kind: CallKind, messages: &[Message]) -> Vec<Value> {
        for Message { topic, .. } in messages
            .iter()
            .filter(|one| one.topic.kind != TopicKind::Invalid)
        {
            self.written.insert(topic.name.clone(), topic.clone());
        }
        let (drafts, lines) = messages.iter().map(Message::make).unzip();
        self.see(Event::Call(Call {
            name: name.to_owned(),
            kind,
            drafts,
        }));
        lines
    }

    fn set_room(&mut self, room: usize, granted: bool) {
        let change = if granted { "granted" } else { "removed" };
        self.totals.count(&format!("rooms {change}"));
        self.note(&format!("room {room} is {change}"));
        self.issuer.set_room(room, granted);
        self.see(Event::Rights(self.issuer.rights()));
    }

    /// Revokes the tokens of the user whom the client knows.
    async fn revoke(&mut self) -> Result<()> {
        let holder = self.holder.clone().filter(|user| !user.is_empty());
        let Some(user) = holder.or_else(|| self.issuer.user().map(ToOwned::to_owned)) else {
            return Ok(());
        };
        self.totals.count("revocations");
        self.revoking = Some(Vec::new());
        let backend = Arc::clone(self.stage.backend);
        self.tasks
            .spawn(async move { backend.revoke(&user).await.map(|()| Completed::Revoked) });
        self.until("a revocation", |run| run.revoking.is_none())
            .await
    }

    async fn log_in(&mut self, user: &str) -> Result<()> {
        // A client that has missed the logout would rightly take the next login for a user switch.
        if self
            .holder
            .as_ref()
            .is_none_or(|holder| !holder.is_empty() && !user.is_empty())
        {
            self.issuer.set_mishap(None, self.began.elapsed());
            let (anonymous, name) = (!user.is_empty(), self.refresh());
            let known = |run: &Self| {
                run.holder
                    .as_ref()
                    .is_some_and(|holder| holder.is_empty() == anonymous)
            };
            self.until("a call of the token function", |run| {
                known(run) || run.checker.succeeded(&name)
            })
            .await?;
            self.pass(BETWEEN_USERS).await?;
        }
        self.totals
            .count(if user.is_empty() { "logouts" } else { "logins" });
        self.note(&format!("the user is now {user:?}"));
        self.issuer.set_user(Some(user.to_owned()));
        self.see(Event::User(user.to_owned()));
        self.see(Event::Rights(self.issuer.rights()));
        self.refresh();
        Ok(())
    }
}
