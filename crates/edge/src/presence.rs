//! Who is here by the connections of this node: sessions and polls hold their [`Memberships`], `core::presence::Local` adds them
//! up, and `link` says it to the leaders. Questions about members are in `list`.

mod link;
mod memberships;

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::level::PRESENCE;
use fanfare_core::presence::Local;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::View;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::config::{EdgeDeps, PresenceConfig};

pub(crate) use memberships::Memberships;

/// See the module.
pub(crate) struct Presence {
    local: Mutex<Local>,
    /// Says that there may be something to claim.
    changed: watch::Sender<()>,
    deps: EdgeDeps,
}

impl Presence {
    /// Begins to keep a link to every node, from the level on that has presence.
    pub(crate) fn start(config: &PresenceConfig, deps: &EdgeDeps) -> Arc<Self> {
        deps.metrics.joined_budget.set(config.bytes);
        let local = Local::new(config.bytes, config.restarted, now_ms(deps));
        let presence = Arc::new(Self {
            local: Mutex::new(local),
            changed: watch::Sender::new(()),
            deps: deps.clone(),
        });
        let links = Arc::clone(&presence).keep_links();
        let until_stop = deps.stop.clone().run_until_cancelled_owned(links);
        deps.tracker.spawn(until_stop);
        presence
    }

    /// Uses what this node knows, at the time of its clock.
    fn with<T>(&self, then: impl FnOnce(&mut Local, u64) -> T) -> T {
        let mut local = self.local.lock();
        let now = now_ms(&self.deps);
        local.expire(now);
        let result = then(&mut local, now);
        self.deps.metrics.joined_bytes.set(local.bytes());
        result
    }

    /// The same, for what leaders are to hear of.
    fn change<T>(&self, change: impl FnOnce(&mut Local, u64) -> T) -> T {
        let result = self.with(change);
        self.changed.send_replace(());
        result
    }
}

fn now_ms(deps: &EdgeDeps) -> u64 {
    u64::try_from(deps.clock.now().as_millis()).unwrap_or(u64::MAX)
}

/// Refuses while an older node may be in the cluster. `code`: what such a node says to the same request.
pub(crate) fn check_level(view: &View, code: Code) -> Result<(), Refusal> {
    if view.level >= PRESENCE {
        return Ok(());
    }
    if !view.is_bootstrapped() {
        return Err(crate::directory::no_shards());
    }
    let why = format!(
        "presence needs feature level {PRESENCE}, and this cluster is at {}: once all nodes run this release, \
         run `fanfare cluster upgrade`",
        view.level
    );
    Err(Refusal::new(code, why))
}
