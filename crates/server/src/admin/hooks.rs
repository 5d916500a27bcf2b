//! The admin service for webhooks and devices. The metadata group records hooks, and the leaders of
//! the shards know their backlogs.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::check_subject;
use fanfare_core::hook::{Hook, HookChange, HookFilter, HookId, Rotation, Stamp};
use fanfare_core::push::device::{Device, DeviceFilter, DeviceId};
use fanfare_core::receipt::Refusal;
use fanfare_core::secret::Secret;
use fanfare_core::view::{Command, View};
use fanfare_edge::Operator;
use fanfare_edge::audit::Withdrawal;
use fanfare_outbound::hook::{check_url, secret_text};
use fanfare_rpc::hooks::{
    DevicePage, DeviceQuery, DeviceRow, HookAdmin, HookList, HookRow, HookSecret, HookUpdate,
    NewHook, PushStatus,
};
use fanfare_rpc::public::{Caller, Reply};

use super::changes::record;
use super::{Admin, checked_wall_ms};

/// How long a list waits for the leaders. It outlasts an election.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

impl HookAdmin for Admin {
    fn create_hook(&self, caller: Caller, request: NewHook) -> Reply<HookSecret> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let (view, secret) = (admin.view_with_hooks()?, admin.new_secret());
            let filter = HookFilter {
                topics: request.topics,
                presence: request.presence,
                ends: request.ends,
            };
            let mut hook = Hook::new(request.name, request.url, filter, secret);
            hook.batch = request.batch.unwrap_or(hook.batch);
            hook.parallel = request.parallel.unwrap_or(hook.parallel);
            hook.made = admin.stamp(&operator);
            check(&hook)?;
            let created = admin.add_hook(&hook).await;
            operator.log_action("hook created", &hook.name, &describe(&hook), &created);
            created.map(|()| reveal(hook, &view))
        })
    }

    fn hooks(&self, caller: Caller) -> Reply<HookList> {
        self.as_operator(&caller, |admin, _| async move {
            let (view, mut list) = (admin.view_with_hooks()?, HookList::default());
            if !view.hooks.rows.is_empty() {
                let (status, missing) = admin.edge.leaders().status(LIST_TIMEOUT).await;
                let rows = view.hooks.rows.iter();
                list.hooks =
                    Vec::from_iter(rows.map(|(id, hook)| HookRow::from((hook, status.hook(*id)))));
                list.hooks.sort_by(|a, b| a.name.cmp(&b.name));
                list.missing_shards = missing;
            }
            Ok(list)
        })
    }

    fn update_hook(&self, caller: Caller, update: HookUpdate) -> Reply<()> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let act = match update.paused {
                Some(true) => "hook paused",
                Some(false) => "hook resumed",
                None => "hook changed",
            };
            let change = HookChange {
                url: update.url,
                batch: update.batch,
                parallel: update.parallel,
                paused: update.paused,
                ..HookChange::default()
            };
            let changed = admin.change_hook(&operator, act, &update.name, change);
            changed.await.map(drop)
        })
    }

    fn rotate_hook(&self, caller: Caller, name: String) -> Reply<HookSecret> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let view = admin.view_with_hooks()?;
            let wall_ms = checked_wall_ms(&*admin.handle, &*admin.clock)?;
            let change = HookChange {
                rotate: Some(Rotation {
                    secret: admin.new_secret(),
                    // If the clocks were set back, the deployed secret must outlast their correction.
                    wall_ms: wall_ms.max(admin.steady.wall_ms(&*admin.clock)),
                }),
                ..HookChange::default()
            };
            let changed = admin.change_hook(&operator, "hook secret rotated", &name, change);
            Ok(reveal(changed.await?, &view))
        })
    }

    fn delete_hook(&self, caller: Caller, name: String) -> Reply<()> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let view = admin.view_with_hooks()?;
            let (id, hook) = find_editable(&view, &name)?;
            let deleted = record(&*admin.handle, Command::DeleteHook { id }).await;
            let withdrawal = Withdrawal::Hook {
                name: name.clone(),
                made_ms: hook.made.as_ref().map(|made| made.wall_ms),
            };
            operator.log_withdrawal(
                "hook deleted",
                &name,
                &describe(hook),
                Some(withdrawal),
                &deleted,
            );
            deleted.map(drop)
        })
    }

    fn devices(&self, caller: Caller, subject: String) -> Reply<Vec<DeviceRow>> {
        self.as_operator(&caller, |admin, _| async move {
            let devices = admin.edge.leaders().devices(&subject).await?;
            Ok(devices.into_iter().map(DeviceRow::from).collect())
        })
    }

    fn push_status(&self, caller: Caller) -> Reply<PushStatus> {
        self.as_operator(&caller, |admin, _| async move {
            let (all, missing) = admin.edge.leaders().status(LIST_TIMEOUT).await;
            let mut status = PushStatus::default();
            (status.devices, status.silent) = (all.devices, all.silent);
            (status.copied_ms, status.missing_shards) = (all.copied_ms, missing);
            Ok(status)
        })
    }

    fn release_devices(&self, caller: Caller) -> Reply<()> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let released = admin.edge.leaders().release_devices().await;
            let touched = "they get notifications again";
            operator.log_action("push devices released", &"all", &touched, &released);
            released
        })
    }

    fn find_devices(&self, caller: Caller, query: DeviceQuery) -> Reply<DevicePage> {
        self.as_operator(&caller, |admin, _| async move {
            let leaders = admin.edge.leaders().allow_partial(query.allow_partial);
            let (filter, after) = parse_query(query)?;
            Ok(leaders.find_devices(&filter, after).await?.into())
        })
    }

    fn remove_devices(&self, caller: Caller, query: DeviceQuery) -> Reply<DevicePage> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let (allow_partial, (filter, after)) = (query.allow_partial, parse_query(query)?);
            let removed = admin
                .edge
                .remove_devices(&operator, &filter, after, allow_partial)
                .await;
            removed.map(DevicePage::from)
        })
    }
}

/// Returns the filter of a query, and the device after which its page begins.
fn parse_query(query: DeviceQuery) -> Result<(DeviceFilter, Option<DeviceId>), Refusal> {
    let invalid = |field: &str, why: &str| Refusal::new(Code::InvalidArgument, why).field(field);
    // The filter becomes a log entry, whose size must be limited.
    if query.topics.len() > Device::MAX_TOPICS {
        let why = format!("a query can have at most {} patterns", Device::MAX_TOPICS);
        return Err(invalid("topics", &why));
    }
    if let Some(subject) = query.subject.as_deref().filter(|name| !name.is_empty()) {
        check_subject(subject).map_err(|why| invalid("subject", &format!("the subject {why}")))?;
    }
    let parse = |id: Option<String>| id.map(|id| id.parse::<DeviceId>()).transpose();
    let after = parse(query.page_token)
        .map_err(|_| invalid("page_token", "this is not a token of this call"))?;
    let filter = DeviceFilter {
        subject: query.subject.map(Arc::from),
        device: parse(query.device).map_err(|why| invalid("device", why))?,
        topics: query.topics,
        before_ms: query.before_ms,
    };
    Ok((filter, after))
}

impl Admin {
    /// Returns the view, if the cluster's feature level allows hooks and devices.
    fn view_with_hooks(&self) -> Result<Arc<View>, Refusal> {
        self.edge.leaders().check_level()?;
        Ok(Arc::clone(&self.handle.view().borrow()))
    }

    fn stamp(&self, operator: &Operator) -> Option<Stamp> {
        let wall_ms = self.clock.wall_ms();
        self.author(operator).map(|by| Stamp { wall_ms, by })
    }

    fn new_secret(&self) -> Secret {
        Secret(std::array::from_fn(|_| {
            self.rng.next_u64().to_le_bytes()[0]
        }))
    }

    /// Records a hook, and waits until every shard has it. A failure leaves no hook behind if that
    /// can be avoided, because nobody would know its secret.
    async fn add_hook(&self, hook: &Hook) -> Result<(), Refusal> {
        self.edge.leaders().await_hooks(0).await?;
        let create = Command::CreateHook {
            hook: Box::new(hook.clone()),
        };
        let recorded = record(&*self.handle, create).await;
        let version = recorded.map_err(|why| match why.code == Code::OutcomeUnknown {
            true => may_exist(hook),
            false => why,
        })?;
        // If the proposal was repeated, `version` can be later than the one that created the hook.
        let view = self.view_with_hooks()?;
        let own = (view.hooks.named(&hook.name)).filter(|(_, found)| found.secret == hook.secret);
        let id = own.map_or(HookId(version), |(id, _)| id);
        let Err(why) = self.edge.leaders().await_hooks(id.0).await else {
            return Ok(());
        };
        let undone = record(&*self.handle, Command::DeleteHook { id }).await;
        Err(undone.map_or_else(|_| may_exist(hook), |_| why))
    }

    /// Records a change, and returns the changed hook.
    async fn change_hook(
        &self,
        operator: &Operator,
        act: &str,
        name: &str,
        mut change: HookChange,
    ) -> Result<Hook, Refusal> {
        let view = self.view_with_hooks()?;
        let (id, hook) = find_editable(&view, name)?;
        change.stamp = self.stamp(operator);
        let hook = hook.changed(&change, view.level);
        check(&hook)?;
        let changed = record(&*self.handle, Command::ChangeHook { id, change }).await;
        operator.log_action(act, &name, &describe(&hook), &changed);
        changed.map(|_| hook)
    }
}

fn check(hook: &Hook) -> Result<(), Refusal> {
    let checked = hook.check().and_then(|()| check_url(&hook.url));
    checked.map_err(|why| Refusal::new(Code::InvalidArgument, why))
}

fn find_editable<'a>(view: &'a View, name: &str) -> Result<(HookId, &'a Hook), Refusal> {
    let why = match view.hooks.named(name) {
        Some((id, hook)) if !hook.is_internal() => return Ok((id, hook)),
        Some(_) => "this hook belongs to a Pusher app: change it in the nodes' configuration",
        None => "there is no hook with this name: `fanfare hook list` shows the existing hooks",
    };
    Err(Refusal::new(Code::InvalidArgument, why).field("name"))
}

fn may_exist(Hook { name, .. }: &Hook) -> Refusal {
    let why = format!(
        "the cluster did not confirm the hook in time. If `fanfare hook list` shows it, get a secret with \
         `fanfare hook rotate {name}`"
    );
    Refusal::new(Code::OutcomeUnknown, why)
}

fn reveal(hook: Hook, view: &View) -> HookSecret {
    let retention = hook.filter.retention(&view.rules);
    HookSecret::new(hook.name, secret_text(&hook.secret), retention)
}

/// Describes a hook for the audit log. The URL is left out, because it may contain a token.
fn describe(hook: &Hook) -> String {
    let HookFilter {
        topics,
        presence,
        ends,
    } = &hook.filter;
    let topics = topics.iter().map(|pattern| format!("topic {pattern}, "));
    let rooms = presence.iter().map(|room| format!("presence {room}, "));
    let ends = ends.iter().map(|pattern| format!("ends {pattern}, "));
    let patterns: String = topics.chain(ends).chain(rooms).collect();
    format!("{patterns}batch {}, parallel {}", hook.batch, hook.parallel)
}
