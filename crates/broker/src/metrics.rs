//! The broker's counters and gauges. The server crate names and exports them.

use fanfare_host::{Counter, Gauge, Histogram};

/// The metrics of one broker.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Drafts received on publish links.
    pub drafts: Counter,
    /// Acknowledged drafts, including duplicates.
    pub placed: Counter,
    /// Acknowledged drafts that were duplicates of an earlier key.
    pub duplicates: Counter,
    /// Drafts that definitely failed.
    pub refused: Counter,
    /// Drafts with an unknown outcome.
    pub unknown: Counter,
    /// Drafts that were redirected to the leader.
    pub rerouted: Counter,
    /// The time from arrival to acknowledgement, sampled for the first draft of each batch.
    pub acks: Histogram,
    /// Drafts refused because no byte permits were available.
    pub overloaded: Counter,
    /// Drafts refused because a disk is full.
    pub storage_full: Counter,
    /// Entries proposed, and the drafts in them.
    pub batches: Counter,
    pub batched_drafts: Counter,
    /// Messages appended to ephemeral topics.
    pub ephemeral: Counter,
    /// Runs queued for edges, and the messages in them.
    pub runs: Counter,
    pub run_messages: Counter,
    /// Attachments that started live. `lagging` counts those that were ended for lagging.
    pub attached: Counter,
    pub lagging: Counter,
    /// Topics deleted by a command.
    pub deleted: Counter,
    /// Topics with an actor.
    pub topics: Gauge,
    /// Members of the topics led by this node. The next two gauges are their size, and the size of
    /// their lists and changes.
    pub members: Gauge,
    pub member_bytes: Gauge,
    pub member_list_bytes: Gauge,
    /// Member claims that were dropped for lack of memory.
    pub members_left_out: Counter,
    /// Open delivery and publish links.
    pub delivery_links: Gauge,
    pub publish_links: Gauge,
    /// Confirmation rounds, and the reads that they confirmed.
    pub confirmations: Counter,
    pub confirmed_reads: Counter,
    /// Requests for a position beyond the head that a majority confirmed (C17). Each indicates lost
    /// data.
    pub positions_ahead: Counter,
    /// Leaderships started on this node. `leaderships_ended` counts those that ended.
    pub leaderships: Counter,
    pub leaderships_ended: Counter,
    /// Leaderships won without a handover, because the previous leader stopped responding.
    pub elections: Counter,
    /// Trims for the node's history budget, and the messages that they dropped before their
    /// retention rules required it (C16).
    pub budget_trims: Counter,
    pub budget_trimmed: Counter,
    /// Replicas found to differ from their shard's majority. `damaged` counts local replicas whose
    /// retained messages were corrupted in memory.
    pub diverged: Counter,
    pub damaged: Counter,
    /// Actors that failed and were replaced.
    pub restarts: Counter,
}
