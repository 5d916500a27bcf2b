//! Who publishes through this node and how much, for operators: counted once for each draft, told apart
//! by client and subject.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::pace::{Pace, Recent};
use parking_lot::Mutex;

use crate::auth::Principal;
use crate::auth::client::Client;

/// Most publishers that are told apart; what others send is counted as one without a name.
const ROWS: usize = 10_000;
/// Between two searches for publishers that are quiet, while there is no room.
const SWEEP: Duration = Duration::from_secs(1);

/// A client and who it says it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PublisherId {
    pub(crate) client: Client,
    pub(crate) subject: Option<Arc<str>>,
}

impl PublisherId {
    pub(crate) fn of(principal: &Principal) -> Self {
        Self {
            client: principal.client.clone(),
            subject: principal.rights.subject.clone(),
        }
    }
}

/// What one publisher sent lately.
pub(crate) type Sent = Arc<Mutex<Recent>>;

/// See the module.
#[derive(Default)]
pub(crate) struct Publishers(Mutex<Table>);

#[derive(Default)]
struct Table {
    rows: BTreeMap<PublisherId, Sent>,
    others: Sent,
    swept: Duration,
}

impl Publishers {
    /// Where drafts of this publisher are counted from now on.
    pub(crate) fn sent_by(&self, now: Duration, who: PublisherId) -> Sent {
        let Table {
            rows,
            others,
            swept,
        } = &mut *self.0.lock();
        if let Some(sent) = rows.get(&who) {
            return Arc::clone(sent);
        }
        if rows.len() >= ROWS && now >= *swept + SWEEP {
            *swept = now;
            // Whoever holds its row goes on counting there.
            rows.retain(|_, sent| Arc::strong_count(sent) > 1 || !sent.lock().is_quiet(now));
        }
        match rows.len() < ROWS {
            true => Arc::clone(rows.entry(who).or_default()),
            false => Arc::clone(others),
        }
    }

    /// Who sent something lately, and how much.
    pub(crate) fn loud(&self, now: Duration) -> Vec<(PublisherId, Pace)> {
        let table = self.0.lock();
        let rows = table.rows.iter().map(|(who, sent)| (who.clone(), sent));
        let others = [(PublisherId::default(), &table.others)];
        let paces = rows.chain(others);
        let paces = paces.map(|(who, sent)| (who, sent.lock().pace(now)));
        paces.filter(|(_, pace)| pace.messages > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(number: usize) -> PublisherId {
        PublisherId {
            subject: Some(Arc::from(format!("u{number}"))),
            ..PublisherId::default()
        }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_loud_are_told_apart_and_the_quiet_make_room() {
        let publishers = Publishers::default();
        let send = |now, number| {
            let sent = publishers.sent_by(now, who(number));
            sent.lock().note(now, 100);
        };
        for number in 0..ROWS {
            send(at(100), number);
        }
        send(at(101), ROWS);
        send(at(101), ROWS + 1);
        let loud = publishers.loud(at(102));
        assert_eq!(loud.len(), ROWS + 1);
        let others = loud.iter().find(|(who, _)| *who == PublisherId::default());
        assert_eq!(others.unwrap().1.messages, 2);
        send(at(500), ROWS);
        let loud = publishers.loud(at(501));
        assert_eq!(loud.len(), 1);
        assert_eq!((&loud[0].0, loud[0].1.messages), (&who(ROWS), 1));
    }
}
