//! Registers devices for push notifications, forwards receipts, and revokes registrations. The
//! leaders of the shards store the devices and send the notifications (docs/push.md).

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::grant::Act;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outbound::PushEvent;
use fanfare_core::outbound::call::DevicePage;
use fanfare_core::position::Position;
use fanfare_core::push::device::{Device, DeviceFilter, DeviceId, PushAddress};
use fanfare_core::quota::TenantName;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::keys::{NewRevocation, Revocation};
use fanfare_rpc::tenants::TenantRevocation;

use crate::audit::{AuditEntry, DeviceRemoval, Withdrawal};
use crate::auth::{Client, Principal};
use crate::config::{PushProviders, Revoker};
use crate::{Edge, Operator};

/// Records a push in the trace of a node.
pub type PushTrace = Arc<dyn Fn(&PushEvent) + Send + Sync>;

impl Edge {
    /// Returns the providers, if any is configured.
    pub fn push_providers(&self) -> Result<Option<&dyn PushProviders>, Refusal> {
        self.leaders().check_level()?;
        Ok(self.config().push.as_deref())
    }

    /// Returns the subject that owns a principal's devices and receipts.
    pub fn push_subject(&self, principal: &Principal) -> Result<Arc<str>, Refusal> {
        self.leaders().check_level()?;
        let rights = &principal.rights;
        self.access().check_still_valid(rights)?;
        match &rights.subject {
            Some(subject) if rights.key.is_none() => Ok(Arc::clone(subject)),
            _ if rights.grants.is_open() => Ok("".into()),
            _ => {
                let why = "push notifications belong to a user: send a token with a `sub`";
                Err(Refusal::new(Code::Unauthenticated, why))
            }
        }
    }

    /// Replaces the owner and the topics of a device, or removes it if there are no topics.
    ///
    /// An invalid request changes nothing. After other errors, some shards may have the change.
    pub async fn register_device(
        &self,
        principal: &Principal,
        request_id: &str,
        address: &PushAddress,
        topics: &[TopicName],
    ) -> Result<(), Refusal> {
        let subject = self.push_subject(principal)?;
        let registered = async {
            // A logout is never limited.
            if !topics.is_empty() {
                let now = self.deps().clock.now();
                self.state().registrations.admit(now, &subject)?;
            }
            self.check_push_topics(principal, topics, "topics")?;
            self.check_address(address)?;
            let device = Device {
                subject: Arc::clone(&subject),
                address: address.clone(),
                topics: topics.to_vec(),
                registered_ms: 0,
            };
            let on_displaced = |owner: &str| {
                let action = if topics.is_empty() {
                    "removed"
                } else {
                    "registered"
                };
                let detail = format!("device {} was {action} by another user", address.id());
                // The caller's IP address and client name do not belong in another user's trace.
                self.trace_device(owner, &Client::default(), "removed", &detail);
            };
            let (rights, leaders) = (&principal.rights, self.leaders());
            let operator = Operator::from_client(
                self,
                &principal.client,
                rights.clone(),
                request_id.to_owned(),
            );
            let mut entry = audit_logout(&operator, &device);
            let narrowed = Box::pin(leaders.register(device, rights, on_displaced)).await;
            match &narrowed {
                // A snapshot may have a device that no shard has now, so each logout counts.
                Ok(false) if !topics.is_empty() => entry.discard(),
                Ok(_) => entry.result = Ok(()),
                Err(why) if why.code == Code::Unauthenticated => entry.discard(),
                // Some shards may have the change.
                Err(_) => {}
            }
            narrowed.map(drop)
        };
        let trace = |why: &Refusal| self.trace_subject(&subject, &principal.client, "push", why);
        registered.await.inspect_err(trace)?;
        let names: Vec<_> = topics.iter().map(TopicName::as_str).collect();
        let (code, names) = match names.is_empty() {
            true => ("removed", "no topic".to_owned()),
            false => ("registered", names.join(" ")),
        };
        let detail = format!("device {} follows {names}", address.id());
        self.trace_device(&subject, &principal.client, code, &detail);
        Ok(())
    }

    /// Records that a user has seen a topic up to `position`, so that it need not be pushed.
    pub async fn report_seen(
        &self,
        principal: &Principal,
        topic: &TopicName,
        position: Position,
    ) -> Result<(), Refusal> {
        let subject = self.push_subject(principal)?;
        self.check_push_topics(principal, std::slice::from_ref(topic), "topic")?;
        self.leaders().seen(&subject, topic.clone(), position).await
    }

    /// Invalidates a subject's current tokens, and removes the topics that match the patterns from its
    /// devices, or all topics if there are no patterns.
    pub async fn revoke(
        &self,
        operator: Operator,
        request: NewRevocation,
    ) -> Result<Revocation, Refusal> {
        let (subject, patterns) = (request.subject.as_str(), request.topics.clone());
        // The tokens are revoked first, so that none of them can register a device again.
        let revocation = self.revoker()?.revoke(operator, request.clone()).await?;
        let revoked_ms = revocation.revoked_ms;
        let is_configured = self.config().push.is_some();
        // Devices outlast the configuration, and would be notified again once it is restored.
        let has_rule = self.deps().view.borrow().rules.has_push();
        if !is_configured && !has_rule {
            return Ok(revocation);
        }
        let names: Vec<_> = patterns.iter().map(TopicPattern::as_str).collect();
        let detail = match names.is_empty() {
            true => "any push registrations were removed".to_owned(),
            false => format!(
                "any push registrations for {} were removed",
                names.join(" ")
            ),
        };
        let removed = self.leaders().revoke(subject, patterns, revoked_ms).await;
        if removed.is_ok() && has_rule {
            self.trace_device(subject, &Client::default(), "revoked", &detail);
        }
        self.check_removed(removed).map(|()| revocation)
    }

    /// Invalidates a tenant's current tokens, and removes its topics from all devices.
    pub async fn revoke_tenant(
        &self,
        operator: &Operator,
        request: TenantRevocation,
    ) -> Result<Revocation, Refusal> {
        let tenant = request.tenant.clone();
        let revocation = self
            .revoker()?
            .revoke_tenant(operator.clone(), request)
            .await?;
        let has_rule = self.deps().view.borrow().rules.has_push();
        if self.config().push.is_some() || has_rule {
            let removed = self.remove_tenant_from_devices(operator, &tenant, revocation.revoked_ms);
            self.check_removed(removed.await)?;
        }
        Ok(revocation)
    }

    /// Removes the topics of a tenant whose revocation is recorded from all devices.
    pub(crate) async fn remove_tenant_from_devices(
        &self,
        operator: &Operator,
        tenant: &TenantName,
        revoked_ms: u64,
    ) -> Result<(), Refusal> {
        // No device has this subject. But once the call returns, every leader refuses the revoked
        // tokens, and has written the registrations that it admitted before.
        let (leaders, subject) = (self.leaders(), tenant.subject());
        leaders.revoke(&subject, Vec::new(), revoked_ms).await?;
        let filter = DeviceFilter {
            topics: vec![tenant.topics().clone()],
            ..DeviceFilter::default()
        };
        let mut after = None;
        loop {
            after = self
                .remove_devices(operator, &filter, after, false)
                .await?
                .through;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns what revokes tokens, without regard to devices.
    pub fn revoker(&self) -> Result<&dyn Revoker, Refusal> {
        let revoker = self.config().auth.revoker.as_deref();
        revoker.ok_or_else(|| Refusal::new(Code::NoRoute, "this node cannot revoke tokens"))
    }

    /// Fails a revocation whose devices may remain, if they could be notified.
    fn check_removed(&self, removed: Result<(), Refusal>) -> Result<(), Refusal> {
        match removed {
            Err(why) if self.config().push.is_some() => {
                let why = format!(
                    "the tokens are revoked, but some push registrations may remain: {}",
                    why.detail
                );
                Err(Refusal::new(Code::NotReady, why)
                    .field("devices")
                    .retry_after(1_000))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Removes the selected topics from a page of the devices after `after`, and returns that page.
    pub async fn remove_devices(
        &self,
        operator: &Operator,
        filter: &DeviceFilter,
        after: Option<DeviceId>,
        allow_partial: bool,
    ) -> Result<DevicePage, Refusal> {
        if *filter == DeviceFilter::default() {
            let why = "say which devices to remove: by subject, device, topics or time";
            return Err(Refusal::new(Code::InvalidArgument, why));
        }
        let leaders = self.leaders().allow_partial(allow_partial);
        let page = leaders.find_devices(filter, after).await?;
        let removal = Withdrawal::Devices(DeviceRemoval {
            subject: filter.subject.as_deref().map(str::to_owned),
            device: filter.device.map(|id| id.to_string()),
            topics: filter.topics.iter().map(ToString::to_string).collect(),
            before_ms: filter.before_ms,
            after: after.map(|id| id.to_string()),
            through: page.through.map(|id| id.to_string()),
        });
        let touched = format!("devices: {}", page.devices.len());
        let mut entry = AuditEntry::new(
            operator,
            "push registrations removed",
            filter,
            touched,
            removal,
        );
        if page.devices.is_empty() && page.missing_shards.is_empty() {
            entry.discard();
        }
        // Even an empty page is pruned, because a former leader may have listed it.
        leaders.prune_devices(filter, after, &page).await?;
        entry.result = Ok(());
        for device in &page.devices {
            let names: Vec<_> = device.topics.iter().map(TopicName::as_str).collect();
            let (id, names) = (device.id, names.join(" "));
            let detail = format!("device {id} no longer follows {names}");
            self.trace_device(&device.subject, &Client::default(), "pruned", &detail);
        }
        Ok(page)
    }

    /// Returns the function with which this node's leaders add pushes to the trace.
    pub fn push_trace(&self) -> PushTrace {
        let trace = Arc::clone(&self.state().trace);
        Arc::new(move |event| trace.push(event))
    }

    fn trace_device(&self, subject: &str, client: &Client, code: &'static str, detail: &str) {
        let subject = (!subject.is_empty()).then(|| subject.into());
        if let Some(tracer) = self
            .state()
            .trace
            .tracer(subject.as_ref(), client, "push", None)
        {
            tracer.device(code, detail);
        }
    }

    fn check_push_topics(
        &self,
        principal: &Principal,
        topics: &[TopicName],
        field: &str,
    ) -> Result<(), Refusal> {
        if topics.len() > Device::MAX_TOPICS {
            let why = format!("a device can follow at most {} topics", Device::MAX_TOPICS);
            return Err(Refusal::new(Code::LimitExceeded, why).field(field));
        }
        // Permissions come first, so that an error does not reveal the rules of a private topic.
        for topic in topics {
            if let Err(mut why) = self.access().authorize(principal, Act::Subscribe, topic) {
                why.detail = format!("`{topic}`: {}", why.detail);
                return Err(why);
            }
        }
        let view = self.deps().view.borrow();
        let Some(topic) = topics
            .iter()
            .find(|topic| view.rules.push_after(topic).is_none())
        else {
            return Ok(());
        };
        let why = format!(
            "`{topic}` is not a durable topic with the rule `push_after`: set it with \
             `fanfare topic set PATTERN --push-after 10s`"
        );
        Err(Refusal::new(Code::InvalidArgument, why)
            .field(field)
            .topic(topic.clone()))
    }

    fn check_address(&self, address: &PushAddress) -> Result<(), Refusal> {
        let name = address.provider().as_str();
        let invalid = |why: &str| Refusal::new(Code::InvalidArgument, why).field(name);
        let providers = self.config().push.as_ref();
        let Some(providers) = providers.filter(|all| all.has(address.provider())) else {
            return Err(invalid(&format!(
                "this provider is not configured: set `push.{name}` on every node"
            )));
        };
        providers.check(address).map_err(invalid)
    }
}

/// Begins the audit line of a registration that may take topics from a device.
fn audit_logout<'a>(operator: &'a Operator, device: &Device) -> AuditEntry<'a> {
    let id = device.address.id();
    let act = if device.topics.is_empty() {
        "push device logged out"
    } else {
        "push registration replaced"
    };
    let withdrawal = Withdrawal::Logout {
        device: id.to_string(),
        subject: (*device.subject).to_owned(),
        kept: device.topics.iter().map(ToString::to_string).collect(),
    };
    let touched = format!("topics left: {}", device.topics.len());
    AuditEntry::new(operator, act, &id, touched, withdrawal)
}
