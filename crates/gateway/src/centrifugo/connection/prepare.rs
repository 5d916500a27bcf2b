//! The part of subscribing that waits for other nodes. The client sees nothing of it.

use std::sync::Arc;

use fanfare_core::bookmark::Bookmark;
use fanfare_core::gap::Since;
use fanfare_core::grant::{Act, Grants};
use fanfare_core::level::PARTIAL_MEMBERS;
use fanfare_core::name::TopicName;
use fanfare_core::position::Offset;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Validity;
use fanfare_edge::session::{Control, Prepared, Start};

use super::{Connection, Link};
use crate::Gateway;
use crate::centrifugo::codec::{Format, MAX_CONTENT};
use crate::centrifugo::command::{History, StreamPosition};
use crate::centrifugo::config::{Recovery, Settings};
use crate::centrifugo::errors::Failure;
use crate::centrifugo::history::Reader;
use crate::centrifugo::info::Visibility;
use crate::centrifugo::reply::{Expiry, Subscribed};
use crate::centrifugo::token::{ChannelOptions, Permit};
use crate::centrifugo::wire::CentrifugoWire;
use crate::cluster::Watch;

/// A subscription as a client or a backend has requested it.
pub(super) struct Plan {
    pub(super) topic: TopicName,
    /// If this is `None`, the connection's grants decide.
    pub(super) permit: Option<Permit>,
    pub(super) since: Option<StreamPosition>,
    pub(super) join_leave: bool,
    pub(super) is_server_side: bool,
    /// True if the connection token lists the channel.
    pub(super) is_from_token: bool,
}

impl Plan {
    pub(super) fn server_side(
        link: &Link<'_>,
        topic: TopicName,
        options: ChannelOptions,
        since: Option<StreamPosition>,
    ) -> Result<Self, Refusal> {
        Ok(Self {
            topic,
            permit: Some(connection_permit(link, options)?),
            since,
            join_leave: false,
            is_server_side: true,
            is_from_token: false,
        })
    }

    /// Gives the permit the lifetime of a backend's order, which only later revocations end.
    pub(super) fn ordered(mut self, issued_ms: u64, expires_ms: Option<u64>) -> Self {
        if let Some(permit) = &mut self.permit {
            permit.validity.issued_ms = Some(issued_ms);
            permit.validity.expires_ms = expires_ms;
            permit.ends_ms = expires_ms;
        }
        self
    }

    pub(super) fn options(&self) -> Option<&ChannelOptions> {
        self.permit.as_ref().map(|permit| &permit.options)
    }

    fn setting(&self, name: &str, configured: bool) -> bool {
        self.options()
            .and_then(|options| options.overridden(name))
            .unwrap_or(configured)
    }
}

/// Returns a permit that lasts as long as the connection.
pub(super) fn connection_permit(
    link: &Link<'_>,
    options: ChannelOptions,
) -> Result<Permit, Refusal> {
    // Without a time, an earlier revocation of the user would apply.
    let issued_ms = link.control().principal()?.rights.issued_ms;
    Ok(Permit {
        validity: Validity {
            issued_ms,
            ..Validity::default()
        },
        ends_ms: None,
        expiry: Expiry::default(),
        options,
    })
}

/// A subscriber's part in the presence of its channel. The grant `presence` can allow more.
#[derive(Clone, Copy)]
pub(super) struct Role {
    /// `None` if the subscriber is no member.
    pub(super) visibility: Option<Visibility>,
    pub(super) may_list: bool,
    pub(super) may_watch: bool,
    wants_joins: bool,
}

/// A subscription that can begin without waiting.
pub(super) struct Ready {
    pub(super) plan: Plan,
    pub(super) prepared: Prepared,
    pub(super) has_history: bool,
    pub(super) role: Role,
    pub(super) watch: Option<Watch>,
}

impl Ready {
    pub(super) fn reply(&self) -> Subscribed {
        let Bookmark { epoch, offset } = self.prepared.bookmark();
        let (epoch, offset) = if self.has_history {
            (epoch.to_string(), offset.0)
        } else {
            (String::new(), 0)
        };
        let expiry = self
            .plan
            .permit
            .as_ref()
            .map(|permit| permit.expiry.clone());
        let Expiry { expires, ttl } = expiry.unwrap_or_default();
        Subscribed {
            expires,
            ttl,
            recoverable: self.has_history,
            positioned: self.has_history,
            epoch,
            offset,
            was_recovering: self.plan.since.is_some(),
            recovered: self.prepared.recovered(),
            data: self
                .plan
                .options()
                .map(ChannelOptions::data)
                .unwrap_or_default(),
        }
    }
}

pub(super) struct Preparer {
    control: Control<CentrifugoWire>,
    gateway: Gateway,
    settings: Arc<Settings>,
    user: Arc<str>,
}

impl Connection {
    pub(super) fn preparer(&self, link: &Link<'_>) -> Preparer {
        Preparer {
            control: link.control(),
            gateway: link.gateway().clone(),
            settings: self.settings.clone(),
            user: self.user.clone(),
        }
    }
}

impl Preparer {
    pub(super) async fn prepare(self, mut plan: Plan) -> Result<Ready, Failure> {
        let recovery = self.settings.recovery(&plan.topic);
        let (settings, grants) = (&self.settings, self.control.handle().grants());
        if settings.sub_refresh.contains(&plan.topic) {
            plan.permit = plan.permit.map(Permit::leave_to_proxy);
        }
        let may_recover = plan.setting(
            "force_recovery",
            settings.forced_recovery.contains(&plan.topic),
        ) || settings.shows_history(&self.user, &grants, &plan.topic);
        let has_history = recovery != Recovery::Nothing && may_recover;
        if !has_history {
            plan.since = None;
        }
        let prepared = if let Some(known) = &plan.since
            && recovery == Recovery::Latest
        {
            // The future is large, and few subscriptions need it.
            Box::pin(self.start_at_latest(&plan, known)).await?
        } else {
            let started = self.find_start(&plan, plan.since.as_ref()).await;
            started.map_err(Failure::recorded)?
        };
        let (topic, role) = (&plan.topic, self.role(&plan));
        let watches = role.wants_joins && (role.may_watch || grants.may(Act::Presence, topic));
        let mut watch = None;
        if watches {
            self.control.depend_on_members(self.gateway.edge(), topic);
            watch = Some(self.gateway.cluster().watch(topic, None).await?.1);
        }
        Ok(Ready {
            plan,
            prepared,
            has_history,
            role,
            watch,
        })
    }

    fn role(&self, plan: &Plan) -> Role {
        let (settings, topic) = (&self.settings, &plan.topic);
        let (has_presence, pushes) = (
            settings.presence.contains(topic),
            settings.join_leave.contains(topic),
        );
        let is_listed = plan.setting("presence", has_presence);
        let is_announced = plan.setting("join_leave", is_listed || (has_presence && pushes));
        let is_forced = plan.setting("force_push_join_leave", pushes);
        // While some node might show too much of a subscriber, it is hidden altogether.
        let is_member = if self.gateway.edge().deps().view.borrow().level >= PARTIAL_MEMBERS {
            is_listed || is_announced
        } else {
            is_listed && is_announced
        };
        let has_members = has_presence || is_listed;
        let may_list = has_members && settings.subscriber_presence.allows(&self.user, topic);
        Role {
            visibility: is_member.then_some(Visibility {
                unlisted: !is_listed,
                unannounced: !is_announced,
            }),
            may_list,
            may_watch: may_list
                || (is_forced && has_members)
                || plan.setting("force_push_join_leave", false),
            wants_joins: plan.join_leave || is_forced,
        }
    }

    /// Starts before the latest publication, unless the client has it already.
    async fn start_at_latest(
        &self,
        plan: &Plan,
        known: &StreamPosition,
    ) -> Result<Prepared, Failure> {
        // This authorizes the subscription, which includes reading its history.
        let at_head = self
            .find_start(plan, None)
            .await
            .map_err(Failure::recorded)?;
        let mut principal = self.control.principal().map_err(Failure::recorded)?;
        principal.rights = principal.rights.and(&Grants {
            history: Vec::from_iter(plan.topic.as_str().parse().ok()),
            ..Grants::default()
        });
        // The last message is not always a publication that a recovery may return.
        let request = History {
            limit: 1,
            reverse: true,
            ..History::default()
        };
        let reader = Reader::new(
            self.gateway.edge(),
            &self.settings,
            principal,
            plan.topic.clone(),
        )?;
        let page = reader.read(request, Format::Protobuf, MAX_CONTENT).await?;
        let latest = page.publications.first().map(|one| one.offset);
        let current = latest.unwrap_or(page.offset).max(1)..=page.offset;
        // One epoch has several spellings, so only a recovery shows whether it is the client's.
        if !known.epoch.is_empty() && current.contains(&known.offset) {
            let started = self.find_start(plan, Some(known)).await;
            let prepared = started.map_err(Failure::recorded)?;
            if prepared.recovered() {
                return Ok(prepared);
            }
        }
        let Some(latest) = latest else {
            return Ok(at_head);
        };
        let since = StreamPosition {
            offset: latest.saturating_sub(1),
            epoch: page.epoch,
        };
        let started = self.find_start(plan, Some(&since)).await;
        started.map_err(Failure::recorded)
    }

    async fn find_start(
        &self,
        plan: &Plan,
        since: Option<&StreamPosition>,
    ) -> Result<Prepared, Refusal> {
        const HEAD: Start = Start::Since(Since::Latest);
        let permit = plan.permit.as_ref().map(|permit| permit.validity);
        let prepare = |start| self.control.prepare(plan.topic.clone(), start, permit);
        let Some(since) = since else {
            return prepare(HEAD).await;
        };
        let epoch = match since.epoch.is_empty() {
            true => Ok(prepare(HEAD).await?.bookmark().epoch),
            false => since.epoch.parse(),
        };
        // A client that has just moved from Centrifugo has an epoch in another format.
        let offset = Offset(since.offset);
        let start = epoch.map_or(HEAD, |epoch| Start::Recover(Bookmark { epoch, offset }));
        let prepared = prepare(start).await?;
        let head = prepared.resumed().head.offset.0;
        if head.saturating_sub(prepared.bookmark().offset.0)
            > self.settings.history_size(&plan.topic)
        {
            return prepare(HEAD).await;
        }
        Ok(prepared)
    }
}
