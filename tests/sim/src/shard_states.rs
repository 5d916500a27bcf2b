//! Records the memory of the shards after each entry, so that it can be compared across a restore.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use anyhow::{Result, ensure};
use fanfare_core::id::ShardId;
use fanfare_core::shard::{At, Block, Header, OutboundRow, Shard};
use fanfare_server::barrier::Barriers;
use parking_lot::Mutex;

/// The states of each shard, by the index of their last entry.
pub(crate) type Recorded = BTreeMap<ShardId, BTreeMap<u64, ShardState>>;

/// The recorder of all nodes. It is off for most of a run, because each state is a full copy.
#[derive(Clone, Default)]
pub(crate) struct ShardStates(Arc<Mutex<Option<Recorded>>>);

impl ShardStates {
    /// Returns the hooks through which a node reports its entries.
    pub(crate) fn barriers(&self) -> Barriers {
        let states = self.clone();
        Barriers::default().with_corruption_hook(move |id, _, shard| states.record(id, shard))
    }

    fn record(&self, id: ShardId, shard: &Shard) {
        if let Some(recorded) = self.0.lock().as_mut() {
            let entry = recorded.entry(id).or_default().entry(shard.applied().index);
            entry.or_insert_with(|| ShardState::of(shard));
        }
    }

    pub(crate) fn start(&self) {
        *self.0.lock() = Some(Recorded::new());
    }

    /// Returns the states since the start.
    pub(crate) fn stop(&self) -> Recorded {
        self.0.lock().take().unwrap_or_default()
    }
}

/// All that a restore must keep of a shard, apart from the topics in its tables.
pub(crate) struct ShardState {
    pub(crate) header: Header,
    blocks: Vec<Block>,
    outbound: Vec<OutboundRow>,
}

impl ShardState {
    fn of(shard: &Shard) -> Self {
        let (mut blocks, mut outbound) = (Vec::new(), Vec::new());
        for block in shard.freeze() {
            match block {
                Block::Header(_) | Block::End(_) => {}
                Block::Outbound(rows) => outbound.extend(rows.into_iter().filter_map(kept_part)),
                other => blocks.push(other),
            }
        }
        // A new group begins with empty entries, which change only these fields.
        let header = Header {
            applied: At::default(),
            chain: 0,
            ..shard.header()
        };
        Self {
            header,
            blocks,
            outbound,
        }
    }

    /// Fails with the first difference.
    pub(crate) fn compare(&self, restored: &Self) -> Result<()> {
        ensure_same(&[&self.header], &[&restored.header])?;
        ensure_same(&self.blocks, &restored.blocks)?;
        ensure_same(&self.outbound, &restored.outbound)
    }
}

/// Removes what a restore changes on purpose: the progress and the silence of devices, the version
/// of the hooks, and the outbox's fence.
fn kept_part(mut row: OutboundRow) -> Option<OutboundRow> {
    if let OutboundRow::Device { since, .. } = &mut row {
        since.clear();
    }
    if let OutboundRow::Hooks(table) = &mut row {
        table.version = 0;
    }
    let is_dropped = matches!(
        row,
        OutboundRow::PushCursor { .. }
            | OutboundRow::DeviceCursor { .. }
            | OutboundRow::Fence(_)
            | OutboundRow::Silence { .. }
    );
    let is_empty = matches!(&row, OutboundRow::Hooks(table) if table.rows.is_empty());
    (!is_dropped && !is_empty).then_some(row)
}

/// Fails with the first item that differs.
pub(crate) fn ensure_same<T: PartialEq + Debug>(old: &[T], restored: &[T]) -> Result<()> {
    for at in 0..old.len().max(restored.len()) {
        let (old, restored) = (old.get(at), restored.get(at));
        ensure!(old == restored, "{old:?}\nwas restored as\n{restored:?}");
    }
    Ok(())
}
