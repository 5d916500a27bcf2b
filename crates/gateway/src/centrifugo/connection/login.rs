//! The commands that carry a connection token: `connect` and `refresh`.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::session::Options;
use futures_util::future::try_join_all;

use super::prepare::{Plan, Ready};
use super::{Connection, Link, Phase, respond, then};
use crate::centrifugo::command::{Connect, Subscribe};
use crate::centrifugo::errors::Failure;
use crate::centrifugo::reply::{Body, Connected, Expiry, Refreshed, Reply};
use crate::centrifugo::token::Login;
use crate::problem::unauthenticated;

const PING_SECONDS: u32 = 15;

impl Connection {
    pub(super) fn connect(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        mut request: Connect,
    ) -> Result<(), Refusal> {
        self.phase = Phase::Connecting;
        // The Dart SDK subscribes again only after it has reconnected.
        self.resubscribes = request.name != "dart";
        let login = self.verify_login(link, std::mem::take(&mut request.token))?;
        link.spawn_exclusive(then(login, move |this, link, login| {
            if let Err(why) = login.and_then(|login| this.log_in(link, id, login, request)) {
                refuse_connect(link, id, why);
            }
        }));
        Ok(())
    }

    fn verify_login(
        &self,
        link: &Link<'_>,
        token: String,
    ) -> Result<impl Future<Output = Result<Login, Refusal>> + use<>, Refusal> {
        let (verifier, client) = (self.verifier(link), link.control().principal()?.client);
        Ok(async move { verifier.login(&token, client).await })
    }

    /// Opens the session, and prepares the subscriptions that the token lists.
    fn log_in(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        login: Login,
        request: Connect,
    ) -> Result<(), Refusal> {
        let options = Options {
            heartbeat: Duration::from_secs(PING_SECONDS.into()),
            // Most SDKs reset their timeout only when they receive a ping.
            fixed_heartbeat: true,
            extra_topics: 0,
            name: Some(request.name).filter(|name| !name.is_empty()),
        };
        link.control().open(&login.principal, options)?;
        link.allow_large_messages(|gateway, grants| gateway.limits_for(grants).frame);
        self.user = login.principal.rights.subject.unwrap_or_default();
        self.info = login.info;

        let max = link.edge().config().sessions.topics;
        if login.subscriptions.len() > max {
            let why = format!("a token can list at most {max} channels (`edge.max_topics`)");
            return Err(Refusal::new(Code::LimitExceeded, why));
        }
        let mut preparing = Vec::new();
        for (channel, options) in login.subscriptions {
            let topic = self.settings.naming.topic(&channel)?;
            let since = request.subs.get(&channel).and_then(Subscribe::since);
            let plan = Plan::server_side(link, topic, options, since)?;
            preparing.push(self.preparer(link).prepare(plan));
        }
        link.spawn_exclusive(then(try_join_all(preparing), move |this, link, ready| {
            if let Err(failure) =
                ready.and_then(|ready| this.welcome(link, id, &login.expiry, ready))
            {
                link.control().disconnect(*failure.why);
            }
        }));
        Ok(())
    }

    fn welcome(
        &mut self,
        link: &Link<'_>,
        id: u32,
        expiry: &Expiry,
        ready: Vec<Ready>,
    ) -> Result<(), Failure> {
        let naming = self.settings.naming;
        let connected = Connected {
            client: self.id.to_string(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            expires: expiry.expires,
            ttl: expiry.ttl,
            subs: BTreeMap::from_iter(
                ready
                    .iter()
                    .map(|one| (naming.channel(&one.plan.topic), one.reply())),
            ),
            ping: PING_SECONDS,
            pong: true,
        };
        self.phase = Phase::Connected;
        link.handle().write(|wire| {
            wire.reply(&Reply::new(id, Body::Connect(connected)));
            wire.is_connected = true;
        });
        ready
            .into_iter()
            .try_for_each(|one| self.begin(link, one, None))
    }

    pub(super) fn refresh(
        &self,
        link: &mut Link<'_>,
        id: u32,
        token: String,
    ) -> Result<(), Refusal> {
        if token.is_empty() {
            return Err(unauthenticated("`refresh` needs a token"));
        }
        let login = self.verify_login(link, token)?;
        link.spawn_exclusive(then(login, move |this, link, login| {
            let result = login.and_then(|login| this.replace_login(link, login));
            // Error 109 would stop a client here, whereas it reconnects after the close code.
            let failure = |why: Refusal| match why.is_retryable() {
                true => Failure::from(why),
                false => Failure::fatal(why),
            };
            respond(link, id, result.map(Body::Refresh).map_err(failure));
        }));
        Ok(())
    }

    fn replace_login(&mut self, link: &Link<'_>, login: Login) -> Result<Refreshed, Refusal> {
        let rights = &login.principal.rights;
        if rights.subject.as_deref().unwrap_or_default() != &*self.user {
            return Err(unauthenticated(
                "the new token must have the same `sub` as the connection",
            ));
        }
        link.control().refresh(&login.principal)?;
        for subscription in &mut self.subscriptions {
            subscription.check_watch(&rights.grants);
        }
        if !login.info.is_empty() {
            self.info = login.info;
        }
        let Expiry { expires, ttl } = login.expiry;
        Ok(Refreshed {
            client: self.id.to_string(),
            expires,
            ttl,
        })
    }
}

/// Only error 109 makes a client request a new token. It then closes the connection itself.
fn refuse_connect(link: &Link<'_>, id: u32, why: Refusal) {
    match why.code == Code::TokenExpired {
        true => respond(link, id, Err(why.into())),
        false => link.control().disconnect(why),
    }
}
