//! Executes the steps of a scenario, and reports each to the checker before it takes effect.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::Position;
use serde_json::{Value, json};

use super::{Completed, Run};
use crate::application::{Call, CallKind, Event, Start, Subscribe, Topic, TopicKind};
use crate::random::payload::Message;
use crate::random::scenario::{Handler, Step};
use crate::relay::ConnectionPolicy;

/// A login follows a logout after at least this long.
const MIN_LOGIN_DELAY: Duration = Duration::from_millis(200);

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
                self.record_event(Event::Unsubscribe { name: name.clone() });
                self.queue_command(json!({"do": "close", "as": name}));
            }
            Step::Publish(message) => drop(self.publish_one(message)),
            Step::Bulk(messages) => {
                self.totals.count("bulk calls");
                let name = self.next_id('k');
                let messages = self.call(&name, CallKind::Bulk, messages);
                self.queue_command(json!({"do": "bulk", "as": name, "messages": messages}));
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
                let (name, writing) = (self.next_id('w'), *every * u32::try_from(words.len())?);
                let messages = self.call(&name, CallKind::Stream(writing), words);
                self.queue_command(json!({
                    "do": "stream", "as": name, "topic": words[0].topic.name, "messages": messages,
                    "every": every.as_millis(), "writer": writer,
                }));
            }
            Step::Page(topic) => {
                self.totals.count("pages");
                let name = self.next_id('q');
                self.call(&name, CallKind::Page(topic.clone()), &[]);
                self.queue_command(
                    json!({"do": "page", "as": name, "topic": topic.name, "last": 2}),
                );
            }
            Step::Refresh => drop(self.refresh()),
            Step::Retry => self.queue_command(json!({"do": "retry"})),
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
            Step::Token(token_fault) => self
                .issuer
                .set_fault(Some(*token_fault), self.began.elapsed()),
            Step::InjectFault(fault) => {
                self.totals.count("cuts and delays");
                self.note(&format!("open connections: {fault:?}"));
                self.context.relay.inject_fault(*fault);
            }
            Step::SetConnectionPolicy(connection_policy) => {
                if *connection_policy != ConnectionPolicy::Forward {
                    self.totals.count("outages");
                }
                self.note(&format!("new connections: {connection_policy:?}"));
                self.context.relay.set_connection_policy(*connection_policy);
            }
            Step::Kill(node) => {
                let (backend, node) = (Arc::clone(self.context.backend), *node);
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
        self.record_event(Event::Subscribe(Subscribe {
            name,
            topic,
            from,
            hangs,
        }));
        self.queue_command(command);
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
            self.queue_command(command);
        }
        message.id.clone()
    }

    /// Has the client fetch a token, and returns the name of the call.
    pub(super) fn refresh(&mut self) -> String {
        let name = self.next_id('r');
        self.call(&name, CallKind::Refresh, &[]);
        self.queue_command(json!({"do": "refresh", "as": name}));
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
        self.record_event(Event::Call(Call {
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
        self.record_event(Event::Rights(self.issuer.rights()));
    }

    /// Revokes the tokens of the client's current user.
    async fn revoke(&mut self) -> Result<()> {
        let token_user = self.token_user.clone().filter(|user| !user.is_empty());
        let Some(user) = token_user.or_else(|| self.issuer.user().map(ToOwned::to_owned)) else {
            return Ok(());
        };
        self.totals.count("revocations");
        self.deferred_token_calls = Some(Vec::new());
        let backend = Arc::clone(self.context.backend);
        self.tasks
            .spawn(async move { backend.revoke(&user).await.map(|()| Completed::Revoked) });
        self.until("a revocation", |run| run.deferred_token_calls.is_none())
            .await
    }

    async fn log_in(&mut self, user: &str) -> Result<()> {
        // A client that has missed the logout would correctly treat the next login as a user
        // switch.
        if self
            .token_user
            .as_ref()
            .is_none_or(|token_user| !token_user.is_empty() && !user.is_empty())
        {
            self.issuer.set_fault(None, self.began.elapsed());
            let (anonymous, name) = (!user.is_empty(), self.refresh());
            let known = |run: &Self| {
                run.token_user
                    .as_ref()
                    .is_some_and(|token_user| token_user.is_empty() == anonymous)
            };
            self.until("a call of the token function", |run| {
                known(run) || run.checker.succeeded(&name)
            })
            .await?;
            self.run_for(MIN_LOGIN_DELAY).await?;
        }
        self.totals
            .count(if user.is_empty() { "logouts" } else { "logins" });
        self.note(&format!("the user is now {user:?}"));
        self.issuer.set_user(Some(user.to_owned()));
        self.record_event(Event::User(user.to_owned()));
        self.record_event(Event::Rights(self.issuer.rights()));
        self.refresh();
        Ok(())
    }
}
