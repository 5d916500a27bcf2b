//! What a long operation tells its user while it runs.

/// The work that is done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// Shards that are copied, snapshots that are verified, or files that are deleted.
    pub count: u64,
    /// The final `count`, or 0 if that is not known.
    pub total: u64,
    /// Bytes that are uploaded, read or freed.
    pub bytes: u64,
}

/// Receives the reports of an operation. `()` ignores them.
pub trait Observer {
    /// This is called very often, so the observer decides when to show something.
    fn progress(&self, done: Done);

    /// Reports a wait, or a problem that does not end the operation.
    fn note(&self, text: &str);
}

impl Observer for () {
    fn progress(&self, _done: Done) {}

    fn note(&self, _text: &str) {}
}
