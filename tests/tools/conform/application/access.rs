//! Tracks which user was logged in at each time, and which topics that user could access.

use std::time::Duration;

/// A value that the application set at some time.
#[derive(Debug)]
struct Change<T> {
    value: T,
    at: Duration,
    /// The time from which no token with an earlier value is in use.
    enforced: Option<Duration>,
}

/// The history of a value. The first value is enforced from the beginning.
#[derive(Debug, Default)]
struct History<T>(Vec<Change<T>>);

impl<T> History<T> {
    fn set(&mut self, value: T, at: Duration) {
        let enforced = self.0.is_empty().then_some(at);
        self.0.push(Change {
            value,
            at,
            enforced,
        });
    }

    /// Marks the changes up to `began` as enforced.
    fn enforce(&mut self, began: Duration, now: Duration) {
        for change in self.0.iter_mut().filter(|change| change.at <= began) {
            change.enforced.get_or_insert(now);
        }
    }

    /// Returns the index of the change that was current at this time.
    fn index(&self, at: Duration) -> usize {
        self.0
            .partition_point(|change| change.at <= at)
            .saturating_sub(1)
    }

    /// Returns the changes that a client could still act on at this time, and all later ones.
    fn effective_from(&self, at: Duration) -> &[Change<T>] {
        let enforced = |change: &Change<T>| change.enforced.is_some_and(|enforced| enforced <= at);
        &self.0[self.0.iter().rposition(enforced).unwrap_or(0)..]
    }
}

/// Users, rights and tokens of one client.
#[derive(Debug, Default)]
pub(super) struct Access {
    rights: History<Vec<String>>,
    users: History<String>,
    /// The newest call of the token function that has returned, and the user of its token.
    newest: Option<(u64, String)>,
    /// When the token function returned for the first time.
    pub(super) first_token: Option<Duration>,
    /// The error code that the client must close with.
    pub(super) end: Option<&'static str>,
}

impl Access {
    pub(super) fn set_rights(&mut self, prefixes: Vec<String>, now: Duration) {
        self.rights.set(prefixes, now);
    }

    pub(super) fn set_user(&mut self, user: String, now: Duration) {
        self.users.set(user, now);
    }

    pub(super) fn token(&mut self, call: u64, user: Option<String>, now: Duration) {
        self.first_token.get_or_insert(now);
        let (newest, holder) = self.newest.clone().unwrap_or_default();
        // The late result of an earlier call must have no effect.
        if call < newest || self.end.is_some() {
            return;
        }
        match user {
            None => self.end = Some("signed_out"),
            Some(user) if !user.is_empty() && !holder.is_empty() && user != holder => {
                self.end = Some("user_changed");
            }
            Some(user) => self.newest = Some((call, user)),
        }
    }

    pub(super) fn revoked(&mut self, now: Duration) {
        self.rights.enforce(now, now);
    }

    /// Records that the client has confirmed the use of a token fetched after `began`.
    pub(super) fn refreshed(&mut self, began: Duration, now: Duration) {
        self.rights.enforce(began, now);
        self.users.enforce(began, now);
    }

    pub(super) fn permits(&self, topic: &str) -> bool {
        self.rights
            .0
            .last()
            .is_some_and(|rights| allows(rights, topic))
    }

    pub(super) fn ever_permitted(&self, topic: &str) -> bool {
        self.rights.0.iter().any(|rights| allows(rights, topic))
    }

    /// Returns true if a token fetched at `since` or later could lack access to the topic.
    pub(super) fn denied_since(&self, topic: &str, since: Duration) -> bool {
        let mut later = self.rights.0.iter().skip(self.rights.index(since));
        later.any(|rights| !allows(rights, topic))
    }

    /// Returns the time since which no token in use allows the topic, or `None` if one still may.
    pub(super) fn locked(&self, topic: &str) -> Option<Duration> {
        let changes = self.rights.0.iter().rev();
        let denying = changes.take_while(|rights| !allows(rights, topic));
        denying.filter_map(|rights| rights.enforced).min()
    }

    /// Returns true if the client could have learned of a logout at `since` or later.
    pub(super) fn logged_out_since(&self, since: Duration) -> bool {
        let mut later = self.users.effective_from(since).iter().skip(1);
        later.any(|user| user.value.is_empty())
    }

    /// Returns true if a message that was published at this time may have this author.
    pub(super) fn may_author(&self, by: &str, published: Duration) -> bool {
        let mut known = self.users.effective_from(published).iter();
        let current = self.users.index(published);
        let anonymous = self
            .users
            .0
            .get(current)
            .is_some_and(|user| user.value.is_empty());
        // A message from an anonymous client has no author yet, so it may be sent after the next
        // login.
        let next = self.users.0.get(current + 1).filter(|_| anonymous);
        known.any(|user| user.at <= published && user.value == by)
            || next.is_some_and(|user| user.value == by)
    }
}

fn allows(rights: &Change<Vec<String>>, topic: &str) -> bool {
    rights.value.iter().any(|prefix| topic.starts_with(prefix))
}
