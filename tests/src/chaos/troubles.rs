//! What each fault means for presence: which nodes the judge cannot take for well, and which do not hear their clients.

use std::collections::BTreeSet;
use std::sync::Arc;

use fanfare_checker::Trouble;

use super::cluster::Cluster;
use super::fault::Fault;
use crate::load::Book;

/// Writes the troubles of the faults under way into the book.
pub(super) struct Troubles {
    book: Arc<Book>,
    /// Nodes that may not reach all others. That outlasts a repair, while TCP waits to try again.
    cut: BTreeSet<usize>,
}

impl Troubles {
    pub(super) fn new(book: Arc<Book>) -> Self {
        let cut = BTreeSet::new();
        Self { book, cut }
    }

    /// A fault is about to be caused.
    pub(super) fn begin(&mut self, fault: Fault, victims: &[usize], cluster: &Cluster) {
        self.hang_up(fault, cluster, false);
        for (at, container) in cluster.nodes.iter().enumerate() {
            let (node, hit) = (&container.node, victims.contains(&at));
            if hit && fault == Fault::PartClients {
                self.book.deaf(node, true);
            }
            let what = trouble(fault).filter(|_| hit || troubles_peers(fault));
            if let Some(what) = what
                && (what != Trouble::Cut || self.cut.insert(at))
            {
                self.book.trouble(node, what, false);
            }
        }
    }

    /// `metadata-cut` closes all connections between nodes while it is caused, and again while it is undone.
    pub(super) fn hang_up(&self, fault: Fault, cluster: &Cluster, over: bool) {
        if fault == Fault::MetadataCut {
            for container in &cluster.nodes {
                self.book.trouble(&container.node, Trouble::Cut, over);
            }
        }
    }

    /// It has been undone.
    pub(super) fn healed(&self, fault: Fault, victims: &[usize], cluster: &Cluster) {
        self.hang_up(fault, cluster, true);
        for container in victims.iter().filter_map(|at| cluster.nodes.get(*at)) {
            if fault == Fault::PartClients {
                self.book.deaf(&container.node, false);
            }
            if let Some(what) = trouble(fault).filter(|what| *what != Trouble::Cut) {
                self.book.trouble(&container.node, what, true);
            }
        }
    }

    /// All nodes hear each other again.
    pub(super) fn calm(&mut self, cluster: &Cluster) {
        for at in std::mem::take(&mut self.cut) {
            let container = cluster.nodes.get(at).or(cluster.spare.as_ref());
            if let Some(container) = container {
                self.book.trouble(&container.node, Trouble::Cut, true);
            }
        }
    }
}

/// `None`: all promises of presence hold under it. `roll` tells of each node in its turn.
fn trouble(fault: Fault) -> Option<Trouble> {
    match fault {
        Fault::KillLeader
        | Fault::Kill
        | Fault::KillMajority
        | Fault::Restart
        | Fault::SyncError
        | Fault::ReadOnly
        | Fault::BitRot
        | Fault::PowerOne
        | Fault::PowerAll
        | Fault::Wipe => Some(Trouble::Down),
        Fault::Pause | Fault::Freeze | Fault::PauseAll | Fault::Cpu => Some(Trouble::Stalled),
        Fault::PartNode
        | Fault::OneWay
        | Fault::Bridge
        | Fault::Loss
        | Fault::Reset
        | Fault::Delay
        | Fault::HalfClose
        | Fault::Unanswered
        | Fault::Narrow => Some(Trouble::Cut),
        Fault::FullDisk | Fault::SlowDisk => Some(Trouble::Disk),
        Fault::Clock | Fault::ClockStrobe => Some(Trouble::Clock),
        Fault::PartClients | Fault::MetadataCut | Fault::Transfer | Fault::Join | Fault::Roll => {
            None
        }
    }
}

/// True if its victim may go on leading while its links break or stall: then it is the others who do not reach the leader.
fn troubles_peers(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::Loss | Fault::Reset | Fault::HalfClose | Fault::Narrow
    )
}
