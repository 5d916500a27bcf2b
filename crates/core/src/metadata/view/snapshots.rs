//! Records when the cluster's last snapshot was taken and verified, and where its snapshots are kept.

use std::time::Duration;

use super::View;

/// A schedule that uses a new directory each day must not make the view grow.
const MAX_REPOSITORIES: usize = 8;

impl View {
    /// Returns the time since the newest finished snapshot started, or `None` if there is none.
    pub fn snapshot_age(&self, wall_ms: u64) -> Option<Duration> {
        let age = Duration::from_millis(wall_ms.saturating_sub(self.last_snapshot_ms));
        (self.last_snapshot_ms > 0).then_some(age)
    }

    /// Keeps the later start, because two snapshots may finish in either order. A start in the future
    /// is from a wrong clock, and would hide that snapshots have stopped, so it is replaced.
    pub(super) fn record_snapshot(&mut self, started_ms: u64, now_ms: u64) -> u64 {
        let known = self.last_snapshot_ms;
        if known == started_ms || (started_ms..=now_ms).contains(&known) {
            return self.version;
        }
        self.last_snapshot_ms = started_ms;
        self.changed()
    }

    pub(super) fn record_verified(&mut self, started_ms: u64) -> u64 {
        if self.verified_snapshot_ms == started_ms {
            return self.version;
        }
        self.verified_snapshot_ms = started_ms;
        self.changed()
    }

    pub(super) fn record_repository(&mut self, location: &str) -> u64 {
        if self
            .repositories
            .first()
            .is_some_and(|latest| latest == location)
        {
            return self.version;
        }
        self.repositories.retain(|other| other != location);
        self.repositories.insert(0, location.to_owned());
        self.repositories.truncate(MAX_REPOSITORIES);
        self.changed()
    }
}

#[cfg(test)]
mod tests;
