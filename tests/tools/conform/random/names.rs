//! The topics and users of one run. Runs share a cluster, so each has names of its own.

use crate::application::{Topic, TopicKind};

/// Anybody may read these topics. Anybody may also publish to the first pattern.
pub(super) const PUBLIC: &str = "public.>";
pub(super) const TRIMMED: &str = "trimmed.>";
pub(super) const ROOMS: &str = "room.>";

/// Every user has this room throughout.
pub(super) const HOME: usize = 0;
/// Users gain and lose these rooms. At first they have all but the last.
pub(super) const CHANGING: [usize; 3] = [1, 2, 3];
/// No user has this room.
pub(super) const FORBIDDEN: usize = 4;

/// Makes the names of one run.
#[derive(Clone, Debug)]
pub(super) struct Names(pub(super) String);

impl Names {
    pub(super) fn user(&self, name: &str) -> String {
        format!("{name}-{}", self.0)
    }

    /// Returns the topic prefix of a room.
    pub(super) fn prefix(&self, room: usize) -> String {
        format!("room.{}.{room}.", self.0)
    }

    /// Returns the topic prefixes that a user with these rooms may use.
    pub(super) fn rights(&self, rooms: impl IntoIterator<Item = usize>) -> Vec<String> {
        let open = [PUBLIC, TRIMMED].map(|pattern| pattern.trim_end_matches('>').to_owned());
        let rooms = rooms.into_iter().map(|room| self.prefix(room));
        open.into_iter().chain(rooms).collect()
    }

    pub(super) fn topic(&self, room: usize, name: &str) -> Topic {
        Topic {
            name: self.prefix(room) + name,
            kind: TopicKind::Complete,
        }
    }

    pub(super) fn chat(&self, room: usize) -> Topic {
        self.topic(room, "chat")
    }

    pub(super) fn public(&self) -> Topic {
        Topic {
            name: format!("public.{}", self.0),
            kind: TopicKind::Complete,
        }
    }

    pub(super) fn trimmed(&self) -> Topic {
        Topic {
            name: format!("trimmed.{}", self.0),
            kind: TopicKind::Trimmed,
        }
    }

    pub(super) fn invalid(&self, name: &str) -> Topic {
        Topic {
            name: self.prefix(HOME) + name,
            kind: TopicKind::Invalid,
        }
    }
}
