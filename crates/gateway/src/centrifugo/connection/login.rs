//! The commands that establish who the client is: `connect` and `refresh`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::grant::Act;
use fanfare_core::receipt::Refusal;
use fanfare_edge::session::Options;
use futures_util::future::{FutureExt as _, TryFutureExt as _, try_join_all};

use super::prepare::{Plan, Ready, connection_permit};
use super::{Connection, Link, Phase, respond, then};
use crate::centrifugo::channel::Access;
use crate::centrifugo::command::{Connect, StreamPosition, Subscribe};
use crate::centrifugo::errors::{Failure, INSUFFICIENT_STATE, protocol_error};
use crate::centrifugo::reply::{Body, Connected, Expiry, Refreshed, Reply};
use crate::centrifugo::token::{ChannelOptions, Login, Source};
use crate::problem::unauthenticated;

const PING_SECONDS: u32 = 15;
/// The close code of a connection that a newer one replaces. Clients do not reconnect after it.
const CONNECTION_LIMIT: u16 = 3504;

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
        if let Some(caller) = &mut self.caller {
            caller.emulate_headers(&request);
        }
        let (token, mut asking) = (std::mem::take(&mut request.token), None);
        if let Some(caller) = &self.caller
            && token.is_empty()
        {
            let client = link.control().principal()?.client;
            asking = caller.connect(self.verifier(link), client, &request);
        }
        let login = match asking {
            Some(asking) => asking,
            None => self
                .verify_login(link, token)?
                .map_err(refuse_login)
                .boxed(),
        };
        link.spawn_exclusive(then(login, move |this, link, login| {
            let begun = login
                .and_then(|login| this.log_in(link, id, login, &request).map_err(refuse_login));
            match begun {
                Ok(()) => {}
                Err(failure) if this.format.is_unidirectional() => {
                    respond(link, id, Err(failure.into_close()))
                }
                Err(failure) => respond(link, id, Err(failure)),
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

    /// Opens the session, and prepares its server-side subscriptions.
    fn log_in(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        mut login: Login,
        request: &Connect,
    ) -> Result<(), Refusal> {
        self.user = login.principal.rights.subject.clone().unwrap_or_default();
        let personal = self.settings.personal_channel(&self.user);
        let options = Options {
            heartbeat: Duration::from_secs(PING_SECONDS.into()),
            // Most SDKs reset their timeout only when they receive a ping.
            fixed_heartbeat: true,
            extra_topics: usize::from(personal.is_some()),
            name: Some(request.name.clone()).filter(|name| !name.is_empty()),
        };
        if self.settings.has_refresh_proxy {
            login = login.leave_to_proxy();
        }
        link.control().open(&login.principal, options)?;
        link.allow_granted_sizes();
        if let Some(caller) = &mut self.caller {
            caller.note_login(&login);
        }
        self.info = login.info;
        if self.settings.has_refresh_proxy {
            self.set_lease(link, None, login.ends_ms);
        }

        // A unidirectional client names its channels here, unless the connect proxy has chosen them.
        let mut requested: Vec<&String> = Vec::new();
        if self.format.is_unidirectional() && login.source != Source::Proxy {
            requested.extend(request.subs.keys());
            requested.retain(|one| {
                !login.subscriptions.contains_key(*one) && Some(*one) != personal.as_ref()
            });
        }
        let max = link.edge().config().sessions.topics;
        if login.subscriptions.len() + requested.len() > max {
            let why = format!("a connection can have at most {max} channels (`edge.max_topics`)");
            return Err(Refusal::new(Code::LimitExceeded, why));
        }
        if let Some(channel) = personal.clone() {
            login.subscriptions.entry(channel).or_default();
        }
        let since = |channel: &str| request.subs.get(channel).and_then(Subscribe::since);
        let mut plans = Vec::new();
        for (channel, options) in login.subscriptions {
            let topic = self.settings.naming.topic(&channel)?;
            plans.push(Plan {
                is_from_token: login.source == Source::Token && Some(&channel) != personal.as_ref(),
                ..Plan::server_side(link, topic, options, since(&channel))?
            });
        }
        for channel in requested {
            plans.extend(self.plan_requested(link, channel, since(channel))?);
        }
        let preparing = plans
            .into_iter()
            .map(|plan| self.preparer(link).prepare(plan));
        let preparing = try_join_all(Vec::from_iter(preparing));
        let (expiry, data) = (login.expiry, login.data);
        link.spawn_exclusive(then(preparing, move |this, link, ready| {
            if let Err(failure) =
                ready.and_then(|ready| this.welcome(link, id, &expiry, data, ready))
            {
                link.control().disconnect(*failure.why);
            }
        }));
        Ok(())
    }

    /// Returns `None` for a channel that needs a token or the subscribe proxy, or is not allowed.
    fn plan_requested(
        &self,
        link: &Link<'_>,
        channel: &str,
        since: Option<StreamPosition>,
    ) -> Result<Option<Plan>, Refusal> {
        let topic = self.settings.naming.topic(channel)?;
        let Ok(topic) = self.settings.check_regex(topic) else {
            return Ok(None);
        };
        let is_proxied = self
            .caller
            .as_ref()
            .is_some_and(|caller| caller.decides_subscription(&topic));
        let is_granted = link.handle().grants().may(Act::Subscribe, &topic);
        let permit = match self.access(&topic) {
            Ok(Access::ByName) => Some(connection_permit(link, ChannelOptions::default())?),
            Ok(Access::ByGrants) if is_granted && !is_proxied => None,
            Ok(Access::ByGrants) | Err(_) => return Ok(None),
        };
        Ok(Some(Plan {
            topic,
            permit,
            since,
            join_leave: false,
            is_server_side: true,
            is_from_token: false,
        }))
    }

    fn welcome(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        expiry: &Expiry,
        data: Bytes,
        ready: Vec<Ready>,
    ) -> Result<(), Failure> {
        let naming = self.settings.naming;
        let connected = Connected {
            client: self.id.to_string(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            expires: expiry.expires,
            ttl: expiry.ttl,
            data,
            subs: BTreeMap::from_iter(
                ready
                    .iter()
                    .map(|one| (naming.channel(&one.plan.topic), one.reply())),
            ),
            ping: PING_SECONDS,
            pong: !self.format.is_unidirectional(),
        };
        self.phase = Phase::Connected;
        link.handle().write(|wire| {
            wire.reply(&Reply::new(id, Body::Connect(connected)));
            wire.is_connected = true;
        });
        ready
            .into_iter()
            .try_for_each(|one| self.begin(link, one, None))?;
        // This comes last, so that a connection that fails closes no other.
        if let Some(seats) = &self.settings.seats
            && !self.user.is_empty()
        {
            let control = link.control();
            let close = move || {
                let code = Some((Code::Disconnected, CONNECTION_LIMIT));
                control.handle().with_wire(|wire| wire.close_as = code);
                control.disconnect(Refusal::new(Code::Disconnected, "connection limit"));
            };
            let seat = seats.take(link.gateway(), &self.user, Box::new(close));
            self.seat = Some(Box::new(seat));
        }
        Ok(())
    }

    pub(super) fn refresh(
        &self,
        link: &mut Link<'_>,
        id: u32,
        token: String,
    ) -> Result<(), Refusal> {
        if self.settings.has_refresh_proxy {
            return Err(protocol_error("the refresh proxy extends this connection"));
        }
        if token.is_empty() {
            return Err(unauthenticated("`refresh` needs a token"));
        }
        let login = self.verify_login(link, token)?;
        link.spawn_exclusive(then(login, move |this, link, login| {
            let result = login
                .map_err(refuse_refresh)
                .and_then(|login| this.replace_login(link, login));
            respond(link, id, result.map(Body::Refresh));
        }));
        Ok(())
    }

    /// Returns true if a token lists a channel that the client lacks, or omits one of the last token.
    fn has_other_channels(&self, login: &Login) -> bool {
        let (naming, listed) = (self.settings.naming, &login.subscriptions);
        let is_subscribed = |channel: &String| {
            let topic = naming.topic(channel);
            topic.is_ok_and(|topic| self.subscription(&topic).is_some())
        };
        let mut earlier = self.subscriptions.iter().filter(|one| one.is_from_token);
        !listed.keys().all(is_subscribed)
            || earlier.any(|one| !listed.contains_key(&naming.channel(&one.topic)))
    }

    fn replace_login(&mut self, link: &Link<'_>, login: Login) -> Result<Refreshed, Failure> {
        let rights = &login.principal.rights;
        if rights.subject.as_deref().unwrap_or_default() != &*self.user {
            let why = "the new token must have the same `sub` as the connection";
            return Err(Failure::fatal(unauthenticated(why)));
        }
        if self.has_other_channels(&login) {
            let why = "the new token lists other channels";
            return Err(Failure::chosen_close(INSUFFICIENT_STATE, why));
        }
        link.control()
            .refresh(&login.principal)
            .map_err(refuse_refresh)?;
        for subscription in &mut self.subscriptions {
            subscription.check_watch(&rights.grants);
        }
        if let Some(caller) = &mut self.caller {
            caller.note_login(&login);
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
fn refuse_login(why: Refusal) -> Failure {
    if why.code == Code::TokenExpired {
        why.into()
    } else {
        Failure::fatal(why)
    }
}

/// Error 109 would stop a client here, whereas it reconnects after the close code.
fn refuse_refresh(why: Refusal) -> Failure {
    if why.is_retryable() {
        why.into()
    } else {
        Failure::fatal(why)
    }
}
