//! Reports to the checker which nodes are affected by faults. This is derived from the world before
//! each step, so no scenario can forget it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::{Event, Trouble};
use fanfare_workload::EventLog;

use crate::client;
use crate::place::Place;

/// The current faults. Nodes are identified by their index.
#[derive(Default)]
pub(crate) struct FaultTracker {
    /// The links that drop or hold traffic, with the lower node first.
    links: BTreeSet<(usize, usize)>,
    /// The blocked directions. They affect both nodes, because a node that nobody can call may still lead.
    blocks: BTreeSet<(usize, usize)>,
    /// The nodes whose calls the proxies drop.
    callers: Vec<usize>,
    /// Set when all connections between nodes have just been closed.
    hung_up: bool,
    noted: BTreeSet<(usize, Trouble)>,
}

impl FaultTracker {
    pub(crate) fn set_link(&mut self, a: usize, b: usize, is_broken: bool) {
        let link = (a.min(b), a.max(b));
        match is_broken {
            true => self.links.insert(link),
            false => self.links.remove(&link),
        };
    }

    pub(crate) fn set_block(&mut self, from: usize, to: usize, is_blocked: bool) {
        match is_blocked {
            true => self.blocks.insert((from, to)),
            false => self.blocks.remove(&(from, to)),
        };
    }

    /// Records a new proxy rule, which is a fault for the given nodes.
    pub(crate) fn set_callers(&mut self, callers: Vec<usize>) {
        (self.callers, self.hung_up) = (callers, true);
    }

    /// Records the faults that have started or ended since the last call.
    pub(crate) fn record(&mut self, places: &[Arc<Place>], events: &EventLog, now: Duration) {
        for (at, place) in places.iter().enumerate() {
            let is_cut = self.hung_up
                || self.callers.contains(&at)
                || self.blocks.iter().any(|&(from, to)| at == from || at == to)
                || place.disk.is_slow()
                || place.disk.hangs_at(now)
                || place.disk.is_full()
                || self.lacks_link(at, places.len());
            for (what, is) in [(Trouble::Down, !place.serves()), (Trouble::Cut, is_cut)] {
                let is_news = match is {
                    true => self.noted.insert((at, what)),
                    false => self.noted.remove(&(at, what)),
                };
                if is_news {
                    let (node, over) = (client::node(&place.name).edge, !is);
                    events.record_at(now, "run", Event::Trouble { node, what, over });
                }
            }
        }
        self.hung_up = false;
    }

    /// Returns whether a node has a broken link. A link to a node that is cut off from all others
    /// does not count.
    fn lacks_link(&self, at: usize, nodes: usize) -> bool {
        let lacked = |at: usize| {
            let links = self.links.iter();
            links.filter_map(move |&(a, b)| (a == at).then_some(b).or((b == at).then_some(a)))
        };
        let is_alone = |at| lacked(at).count() + 1 == nodes;
        lacked(at).any(|other| is_alone(at) || !is_alone(other))
    }
}
