//! Changes to the webhooks in the view.

use std::sync::Arc;

use super::{Refusal, View};
use crate::hook::{Hook, HookChange, HookId, Hooks};

impl View {
    /// Adds a hook. Repeating the command changes nothing.
    pub(super) fn create_hook(&mut self, hook: &Hook) -> Result<u64, Refusal> {
        hook.check().map_err(|_| Refusal::BadHook)?;
        match self.hooks.named(&hook.name) {
            Some((_, same)) if same == hook => return Ok(self.version),
            Some(_) => return Err(Refusal::HookExists),
            None => {}
        }
        let limit = match hook.is_internal() {
            true => Hooks::MAX_INTERNAL,
            false => Hooks::MAX,
        };
        let is_same_kind = |other: &&Hook| other.is_internal() == hook.is_internal();
        if self.hooks.rows.values().filter(is_same_kind).count() >= limit {
            return Err(Refusal::HooksFull);
        }
        let hooks = self.next_hooks();
        hooks.rows.insert(HookId(hooks.version), hook.clone());
        Ok(self.version)
    }

    pub(super) fn change_hook(&mut self, id: HookId, change: &HookChange) -> Result<u64, Refusal> {
        let old = self.hooks.rows.get(&id).ok_or(Refusal::NoSuchHook)?;
        let new = old.changed(change, self.level);
        new.check().map_err(|_| Refusal::BadHook)?;
        if new == *old {
            return Ok(self.version);
        }
        Arc::make_mut(&mut self.hooks).rows.insert(id, new);
        Ok(self.changed())
    }

    pub(super) fn delete_hook(&mut self, id: HookId) -> Result<u64, Refusal> {
        self.hooks.rows.get(&id).ok_or(Refusal::NoSuchHook)?;
        self.next_hooks().rows.remove(&id);
        Ok(self.version)
    }

    /// Starts a version of the hooks that every shard has to receive.
    fn next_hooks(&mut self) -> &mut Hooks {
        let version = self.changed();
        let hooks = Arc::make_mut(&mut self.hooks);
        hooks.version = version;
        hooks
    }
}

#[cfg(test)]
mod tests;
