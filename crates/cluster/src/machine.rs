//! The view as the state machine of the metadata group.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use fanfare_consensus::{Codec, FrozenState, LogPosition, Malformed, StateMachine};
use fanfare_core::edge_nodes::RecentChanges;
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::view::{Command, Outcome, Refusal, View};
use fanfare_rpc::convert::stored;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::Routes;

/// The maximum size of a snapshot block in bytes.
const BLOCK: usize = 1 << 20;

/// Applies commands to the view, and publishes the view after each change.
pub struct MetaMachine {
    view: Arc<View>,
    published: watch::Sender<Arc<View>>,
    routes: Routes,
    changes: Arc<Mutex<RecentChanges>>,
}

impl MetaMachine {
    /// Creates a machine with an empty view, which publishes its views to `published` and `routes`.
    #[must_use]
    pub fn new(published: watch::Sender<Arc<View>>, routes: Routes) -> Self {
        Self {
            view: Arc::new(View::empty()),
            published,
            routes,
            changes: Arc::default(),
        }
    }

    /// Makes the machine record each command that changes the view in `changes`.
    pub(crate) fn recording(self, changes: Arc<Mutex<RecentChanges>>) -> Self {
        Self { changes, ..self }
    }

    /// Restarts the metadata group on `node`, and returns that node's replica in the new group.
    pub(crate) fn repair(
        &mut self,
        node: NodeId,
        lost: &BTreeSet<NodeId>,
    ) -> Result<ReplicaId, Refusal> {
        let replica = Arc::make_mut(&mut self.view).repair_meta(node, lost)?;
        self.publish();
        Ok(replica)
    }

    fn publish(&self) {
        // Update the routes first, so that a reader of the view can reach every node in it.
        self.routes.update(&self.view);
        self.published.send_replace(Arc::clone(&self.view));
    }
}

impl StateMachine for MetaMachine {
    type Command = Command;
    type Outcome = Outcome;

    fn apply(&mut self, _at: LogPosition, command: Option<&Command>) -> Option<Outcome> {
        let command = command?;
        let before = self.view.version;
        let outcome = Arc::make_mut(&mut self.view).apply(command);
        if self.view.version != before {
            let after = self.view.version;
            self.changes.lock().record(before, command, after);
            self.publish();
        }
        Some(outcome)
    }

    fn freeze(&self) -> Box<dyn FrozenState> {
        Box::new(Frozen {
            view: Some(Arc::clone(&self.view)),
            rest: Bytes::new(),
        })
    }

    fn restore(&mut self, blocks: &mut dyn Iterator<Item = Bytes>) -> Result<(), Malformed> {
        let mut bytes = BytesMut::new();
        for block in blocks {
            bytes.extend_from_slice(&block);
        }
        self.view = Arc::new(stored::decode_view(&bytes.freeze()).map_err(malformed)?);
        self.publish();
        Ok(())
    }
}

/// The stored format of the metadata group's commands.
pub(crate) struct CommandCodec;

impl Codec<Command> for CommandCodec {
    fn encode(&self, command: &Command) -> Bytes {
        stored::encode_view_command(command)
    }

    fn decode(&self, bytes: &Bytes) -> Result<Command, Malformed> {
        stored::decode_view_command(bytes).map_err(malformed)
    }
}

fn malformed(error: impl std::fmt::Display) -> Malformed {
    let what = error.to_string();
    Malformed { what }
}

struct Frozen {
    view: Option<Arc<View>>,
    /// The encoded bytes that have not been returned yet.
    rest: Bytes,
}

impl FrozenState for Frozen {
    fn next_block(&mut self) -> Option<Bytes> {
        if let Some(view) = self.view.take() {
            self.rest = stored::encode_view(&view);
        }
        let next = self.rest.split_to(BLOCK.min(self.rest.len()));
        (!next.is_empty()).then_some(next)
    }
}
