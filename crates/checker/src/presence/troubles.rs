//! Computes the intervals in which node faults relax the presence guarantees. The observations do
//! not record which node is the leader, so any storage node may be.

use std::collections::BTreeMap;

use super::spans::{NEVER, Span, Spans, ns};
use crate::roll::Trouble;
use crate::run::RunSettings;

/// The recorded fault intervals, by node and kind.
#[derive(Debug, Default)]
pub(super) struct FaultIntervals(BTreeMap<(String, Trouble), Vec<Span>>);

/// The fault intervals of one node.
#[derive(Debug, Default)]
pub(super) struct NodeTimes {
    /// When it may be unable to reach a leader.
    pub(super) away: Spans,
    /// When it may close connections before their clients notice.
    pub(super) broken: Spans,
    /// When it may not notice that a connection has closed.
    pub(super) stalled: Spans,
}

/// The timing bounds and fault intervals of a run.
#[derive(Debug)]
pub(super) struct Times {
    /// `lag_ms` and `relink_ms` of [`RunSettings`], in ns.
    pub(super) lag: u64,
    pub(super) relink: u64,
    nodes: BTreeMap<String, NodeTimes>,
    healthy: NodeTimes,
    /// When a shard may have no majority.
    pub(super) no_majority: Spans,
    /// As `no_majority`, and also when a leader may be out of contact with a healthy node, because
    /// it has just been cut off or reconnected.
    pub(super) reconnecting: Spans,
    /// As `reconnecting`, and also when a leader may reach its majority only intermittently.
    pub(super) unreliable: Spans,
    /// When some node may be unable to reach a leader, or may delay one.
    pub(super) troubled: Spans,
    /// When some wall clock is wrong.
    pub(super) skewed: Spans,
}

impl FaultIntervals {
    /// Records the start or end of a fault. The first `over` ends it, however often it was started.
    pub(super) fn see(&mut self, t: u64, node: &str, what: Trouble, over: bool) {
        let spans = self.0.entry((node.to_owned(), what)).or_default();
        match (spans.last_mut().filter(|last| last.to == NEVER), over) {
            (Some(open), true) => open.to = t,
            (None, false) => spans.push(Span::new(t, NEVER)),
            (Some(_), false) | (None, true) => {}
        }
    }

    /// Returns the intervals of these kinds of fault, for one node or for all.
    fn of(&self, node: Option<&str>, kinds: &[Trouble]) -> impl Iterator<Item = Span> {
        let rows = self.0.iter().filter(move |((name, what), _)| {
            node.is_none_or(|node| node == name) && kinds.contains(what)
        });
        rows.flat_map(|(_, spans)| spans.iter().copied())
    }

    pub(super) fn times(&self, run: &RunSettings) -> Times {
        use Trouble::{Clock, Cut, Disk, Down, Stalled};
        const UNREACHABLE: &[Trouble] = &[Down, Cut, Stalled];
        let relink = ns(run.relink_ms);
        let relinked = |span: Span| Span::new(span.from, span.to + relink);
        let node_times = |node| NodeTimes {
            away: self.of(Some(node), UNREACHABLE).map(relinked).collect(),
            broken: self.of(Some(node), &[Down, Stalled]).collect(),
            stalled: self.of(Some(node), &[Stalled]).collect(),
        };
        let nodes: BTreeMap<String, NodeTimes> = (self.0.keys())
            .map(|(node, _)| (node.clone(), node_times(node)))
            .collect();
        let no_vote = |(name, node): (&String, &NodeTimes)| -> Spans {
            let disk = self.of(Some(name), &[Disk]).map(relinked);
            node.away.iter().chain(disk).collect()
        };
        let is_storage = |(name, _): &(&String, &NodeTimes)| !run.edge_nodes.contains(name);
        let storage = || nodes.iter().filter(is_storage);
        let of_storage = |kinds| storage().flat_map(move |(name, _)| self.of(Some(name), kinds));
        let no_votes: Vec<Spans> = storage().map(no_vote).collect();
        let no_votes = || no_votes.iter().flat_map(Spans::iter);
        let no_majority = overlapping(no_votes(), run.replicas.div_ceil(2).max(1));
        let edges = of_storage(UNREACHABLE).flat_map(|span| [span.from, span.to]);
        let edges = edges.map(|t| relinked(Span::new(t, t)));
        let reconnecting: Spans = edges.chain(no_majority.iter()).collect();
        Times {
            lag: ns(run.lag_ms),
            relink,
            healthy: NodeTimes::default(),
            no_majority,
            unreliable: of_storage(&[Cut]).chain(reconnecting.iter()).collect(),
            reconnecting,
            troubled: no_votes()
                .chain(nodes.values().flat_map(|node| node.away.iter()))
                .collect(),
            skewed: self.of(None, &[Clock]).collect(),
            nodes,
        }
    }
}

impl Times {
    pub(super) fn node(&self, name: &str) -> &NodeTimes {
        self.nodes.get(name).unwrap_or(&self.healthy)
    }
}

/// Returns the intervals in which at least `min_count` of the spans overlap.
fn overlapping(spans: impl Iterator<Item = Span>, min_count: usize) -> Spans {
    let steps = spans.flat_map(|span| [(span.from, false), (span.to, true)]);
    let mut steps: Vec<(u64, bool)> = steps.collect();
    steps.sort_unstable();
    let (mut found, mut lasting, mut since) = (Vec::new(), 0_usize, 0);
    for (t, ends) in steps {
        if ends {
            found.extend((lasting == min_count).then_some(Span::new(since, t)));
            lasting = lasting.saturating_sub(1);
        } else {
            lasting += 1;
            if lasting == min_count {
                since = t;
            }
        }
    }
    found.into_iter().collect()
}

#[test]
fn edge_nodes_that_are_down_do_not_cost_a_majority() {
    let mut faults = FaultIntervals::default();
    faults.see(10, "a", Trouble::Down, false);
    faults.see(10, "b", Trouble::Down, false);
    let times = |edge_nodes| {
        faults.times(&RunSettings {
            edge_nodes,
            ..RunSettings::default()
        })
    };
    assert_eq!(times(Vec::new()).no_majority.iter().count(), 1);
    let with_edges = times(vec!["a".to_owned(), "b".to_owned()]);
    assert_eq!(with_edges.unreliable.iter().count(), 0);
    assert_eq!(with_edges.node("a").away.iter().count(), 1);
}
