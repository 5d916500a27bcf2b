//! The state that a group replicates, which the user of this crate provides.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::files::{Flush, StateFiles};
use crate::{LogPosition, Malformed};

/// The state that a group replicates. A single task applies entries. The implementation shares its
/// state with readers, for example through an `Arc<RwLock<Shard>>`.
pub trait StateMachine: Send + Sync + 'static {
    /// A parsed log entry. A leader never has to decode a command that it encoded.
    type Command: Send + Sync + 'static;
    /// The result of applying a command, which is returned to the proposer on the node that
    /// proposed it.
    type Outcome: Send + 'static;

    /// Applies one committed entry. The result must depend only on the state and the command.
    ///
    /// `command` is `None` for Raft's own entries, such as a new leader's blank entry or a
    /// membership change. They only advance the applied position.
    fn apply(&mut self, at: LogPosition, command: Option<&Self::Command>) -> Option<Self::Outcome>;

    /// Returns a copy-on-write copy of the state that can be written out while `apply` continues.
    fn freeze(&self) -> Box<dyn FrozenState>;

    /// Replaces the state with a snapshot, given as the blocks that `FrozenState` produced. On
    /// error, the state is unchanged.
    fn restore(&mut self, blocks: &mut dyn Iterator<Item = Bytes>) -> Result<(), Malformed>;

    /// Returns the work that has to finish before `command` can be applied, such as reading the part
    /// of the state that it needs. If that fails, the replica stops. But if the error is `InvalidData`
    /// and the group has other voters, it only [stalls](crate::Group::is_stalled).
    fn prepare(&mut self, _command: &Self::Command) -> Option<BoxFuture<'static, io::Result<()>>> {
        None
    }

    /// Like [`Self::prepare`], but blocks. It is only called for a [`rebootstrap`](crate::rebootstrap),
    /// so it may give up data that cannot be read.
    fn prepare_to_salvage(&mut self, _command: &Self::Command) -> io::Result<()> {
        Ok(())
    }

    /// Returns true if a follower whose disk is full may store `command` in the log's reserve.
    fn may_use_reserve(_command: &Self::Command) -> bool {
        false
    }

    /// Returns the files that hold part of the state, in addition to the snapshot.
    fn files(&self) -> Option<Arc<dyn StateFiles>> {
        None
    }
}

/// A state to be written out as a snapshot.
pub trait FrozenState: Send + 'static {
    /// Returns the next block, or `None` after the last one. A block is at most a few MiB.
    fn next_block(&mut self) -> Option<Bytes>;

    /// Returns false if `next_block` ended early because the state turned out to be corrupt. The
    /// snapshot is then discarded.
    fn is_sound(&self) -> bool {
        true
    }

    /// Takes the work that writes this state's files, if it has any.
    fn take_flush(&mut self) -> Option<Flush> {
        None
    }
}
