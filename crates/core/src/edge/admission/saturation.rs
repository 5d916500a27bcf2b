//! Finds out whether work waits for a resource that a smaller window would relieve.
//!
//! A slow response alone does not show that, because distance and the latency of a sync cost a thousand
//! messages as much as one. An edge therefore asks a node while a window of that node is full or slow.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Class, Stage};
use crate::id::NodeId;

/// A message or a read waits for the CPU about this many times, once in each task that handles it.
const CPU_WAITS: u32 = 40;
/// A node's answer is not used after this time.
const MAX_AGE: Duration = Duration::from_secs(1);
/// A node is asked again after this time, unless a window is opening.
const INTERVAL: Duration = Duration::from_millis(150);
/// The call takes CPU time, so it is repeated only after [`BUSY_INTERVAL`] while tasks wait this long.
const BUSY_CPU: Duration = Duration::from_millis(3);
const BUSY_INTERVAL: Duration = Duration::from_millis(400);
/// A longer wait for the CPU is remembered as this long, so that a pause of a node is soon forgotten.
const MAX_REMEMBERED: Duration = Duration::from_millis(20);

/// How long a node's work waits for each resource that a smaller window would relieve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Saturation {
    /// The time for which one ready task waits until it runs.
    pub cpu: Duration,
    /// The time for which a new message waits because of the volume of earlier ones.
    pub disk_writes: Duration,
    /// The time for which a read of history waits for earlier ones.
    pub disk_reads: Duration,
}

impl Saturation {
    /// Stands for a node of a release that reports nothing. The wait equals the default target, so that
    /// slow responses neither shrink nor open the node's windows.
    pub const UNKNOWN: Self = Self {
        cpu: Duration::from_micros(100_000 / CPU_WAITS as u64),
        disk_writes: Duration::ZERO,
        disk_reads: Duration::ZERO,
    };
}

/// A resource for which work waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bottleneck {
    /// The CPU of the node that holds the queue.
    OwnCpu,
    Cpu(NodeId),
    DiskWrites(NodeId),
    DiskReads(NodeId),
    /// The memory for work in flight to this node, which responds slowly although it is not saturated.
    Memory(NodeId),
}

/// What an edge knows about the saturation of the nodes that it calls.
#[derive(Debug, Default)]
pub(super) struct Saturations {
    nodes: BTreeMap<NodeId, Known>,
    /// The nodes that the shell has yet to ask.
    pub(super) to_ask: Vec<NodeId>,
}

#[derive(Debug, Default)]
struct Known {
    saturation: Saturation,
    /// The edge's own [`Saturation::cpu`] at the time of the answer.
    own_cpu: Duration,
    valid_until: Duration,
    /// [`Duration::MAX`] while a call is in flight.
    ask_from: Duration,
}

impl Saturations {
    /// Asks the node of this stage, unless it has been asked recently.
    pub(super) fn ask(&mut self, now: Duration, stage: Stage) {
        let Some(node) = stage.node() else { return };
        let known = self.nodes.entry(node).or_default();
        if now >= known.ask_from {
            known.ask_from = Duration::MAX;
            self.to_ask.push(node);
        }
    }

    /// Lets the next [`ask`](Self::ask) call the node at once.
    pub(super) fn expire_interval(&mut self, node: NodeId) {
        self.nodes.entry(node).or_default().ask_from = Duration::ZERO;
    }

    /// Records the end of a call. `answer` is `None` if the node has not responded.
    pub(super) fn on_answer(
        &mut self,
        now: Duration,
        node: NodeId,
        answer: Option<Saturation>,
        own_cpu: Duration,
    ) {
        let known = self.nodes.entry(node).or_default();
        let is_busy = answer.is_some_and(|answer| answer.cpu.max(own_cpu) >= BUSY_CPU);
        known.ask_from = now + if is_busy { BUSY_INTERVAL } else { INTERVAL };
        let Some(answer) = answer else { return };
        // A saturated CPU has free moments, and one of those must not open a window.
        let is_recent = now < known.valid_until;
        let smoothed = |old: Duration, new: Duration| match is_recent {
            true => new.max((new + old.min(MAX_REMEMBERED)) / 2),
            false => new,
        };
        known.own_cpu = smoothed(known.own_cpu, own_cpu);
        known.saturation = Saturation {
            cpu: smoothed(known.saturation.cpu, answer.cpu),
            ..answer
        };
        known.valid_until = now + MAX_AGE;
    }

    /// Returns the longest time for which work of this stage waits for one resource, and that resource.
    /// Returns `None` without a recent answer.
    pub(super) fn wait(&self, now: Duration, stage: Stage) -> Option<(Duration, Bottleneck)> {
        let node = stage.node()?;
        let known = self.nodes.get(&node).filter(|one| now < one.valid_until)?;
        let disk = match stage.class() == Class::Publish {
            true => (known.saturation.disk_writes, Bottleneck::DiskWrites(node)),
            false => (known.saturation.disk_reads, Bottleneck::DiskReads(node)),
        };
        let cpu = (known.saturation.cpu * CPU_WAITS, Bottleneck::Cpu(node));
        let own_cpu = (known.own_cpu * CPU_WAITS, Bottleneck::OwnCpu);
        Some(disk.max(cpu).max(own_cpu))
    }
}
