//! What the troubles of nodes excuse, and when. Nobody says which node leads, so any may.

use std::collections::BTreeMap;

use super::spans::{MS, NEVER, Span, Spans};
use crate::roll::Trouble;
use crate::run::Run;

/// Troubles as they were told.
#[derive(Debug, Default)]
pub(super) struct Troubles(BTreeMap<(String, Trouble), Vec<Span>>);

/// The times of one node.
#[derive(Debug, Default)]
pub(super) struct NodeTimes {
    /// It may not reach a leader.
    pub(super) away: Spans,
    /// It may end connections before their clients know.
    pub(super) broken: Spans,
    /// It may not see that a connection has ended.
    pub(super) stalled: Spans,
}

/// The times of a run.
#[derive(Debug)]
pub(super) struct Times {
    /// See [`Run`], in ns.
    pub(super) lag: u64,
    pub(super) relink: u64,
    nodes: BTreeMap<String, NodeTimes>,
    well: NodeTimes,
    /// A shard may have no majority.
    pub(super) resting: Spans,
    /// That, or a leader may not hear a node that is well: it has just been cut off, or is just back.
    pub(super) shaky: Spans,
    /// That, or a leader may hear its majority only now and then.
    pub(super) unsure: Spans,
    /// Some node may not reach a leader, or hold one up.
    pub(super) troubled: Spans,
    /// Some wall clock is wrong.
    pub(super) skewed: Spans,
}

impl Troubles {
    /// The first `over` ends a trouble, however often it has begun.
    pub(super) fn see(&mut self, t: u64, node: &str, what: Trouble, over: bool) {
        let spans = self.0.entry((node.to_owned(), what)).or_default();
        match (spans.last_mut().filter(|last| last.to == NEVER), over) {
            (Some(open), true) => open.to = t,
            (None, false) => spans.push(Span::new(t, NEVER)),
            (Some(_), false) | (None, true) => {}
        }
    }

    /// Those of these kinds, of one node or of all.
    fn of(&self, node: Option<&str>, kinds: &[Trouble]) -> impl Iterator<Item = Span> {
        let rows = self.0.iter().filter(move |((name, what), _)| {
            node.is_none_or(|node| node == name) && kinds.contains(what)
        });
        rows.flat_map(|(_, spans)| spans.iter().copied())
    }

    pub(super) fn times(&self, run: &Run) -> Times {
        use Trouble::{Clock, Cut, Disk, Down, Stalled};
        const APART: &[Trouble] = &[Down, Cut, Stalled];
        let ns = |ms: u64| ms.min(u32::MAX.into()) * MS;
        let relink = ns(run.relink_ms);
        let relinked = |span: Span| Span::new(span.from, span.to + relink);
        let node_times = |node| NodeTimes {
            away: self.of(Some(node), APART).map(relinked).collect(),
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
        let no_votes: Vec<Spans> = nodes.iter().map(no_vote).collect();
        let no_votes = || no_votes.iter().flat_map(Spans::iter);
        let resting = at_once(no_votes(), run.replicas.div_ceil(2).max(1));
        let edges = self.of(None, APART).flat_map(|span| [span.from, span.to]);
        let edges = edges.map(|t| relinked(Span::new(t, t)));
        let shaky: Spans = edges.chain(resting.iter()).collect();
        Times {
            lag: ns(run.lag_ms),
            relink,
            well: NodeTimes::default(),
            resting,
            unsure: self.of(None, &[Cut]).chain(shaky.iter()).collect(),
            shaky,
            troubled: no_votes().collect(),
            skewed: self.of(None, &[Clock]).collect(),
            nodes,
        }
    }
}

impl Times {
    pub(super) fn node(&self, name: &str) -> &NodeTimes {
        self.nodes.get(name).unwrap_or(&self.well)
    }
}

/// When at least so many of the spans last.
fn at_once(spans: impl Iterator<Item = Span>, so_many: usize) -> Spans {
    let steps = spans.flat_map(|span| [(span.from, false), (span.to, true)]);
    let mut steps: Vec<(u64, bool)> = steps.collect();
    steps.sort_unstable();
    let (mut found, mut lasting, mut since) = (Vec::new(), 0_usize, 0);
    for (t, ends) in steps {
        if ends {
            found.extend((lasting == so_many).then_some(Span::new(since, t)));
            lasting = lasting.saturating_sub(1);
        } else {
            lasting += 1;
            if lasting == so_many {
                since = t;
            }
        }
    }
    found.into_iter().collect()
}
