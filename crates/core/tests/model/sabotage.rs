//! Bugs that can be injected into the model's shells, to verify that the model detects them. They
//! are the numbered bugs of the test plan and bugs that the model has found.

/// One injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sabotage {
    /// B2: a publish is acknowledged when it is proposed.
    AckAtPropose,
    /// B3: a replica serves reads without confirming with a majority.
    RespondUnconfirmed,
    /// B5: the rows of the dedup table are left out of snapshots.
    SnapshotWithoutKeys,
    /// B6: a resume below the start gets *recovered*.
    RecoverBelowStart,
    /// B7: a new leader reuses the epoch of an ephemeral stream.
    KeepEphemeralEpoch,
    /// B10: a slow session skips messages without a gap.
    SkipWhenSlow,
    /// B12: a draft that times out after its proposal is reported as not stored.
    RefuseProposed,
    /// B13: an edge serves `latest` from its relay.
    LatestFromRelay,
    /// B14: a replica uses its own clock.
    OwnClock,
    /// Sessions at the end of a tail are not woken when it changes without a new block.
    SilentJump,
    /// A draft for an ephemeral stream overtakes those that wait for the stream to begin.
    PassWaiting,
    /// A draft for an ephemeral stream overtakes those of its topic that are still in the log from
    /// when the topic was durable.
    PassLog,
}
