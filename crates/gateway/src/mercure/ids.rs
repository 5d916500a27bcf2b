//! Finds an update by the id that its publisher chose.
//!
//! The index is built on demand, and a node reads each update for it at most once. A request with
//! an unknown id therefore does not cost a scan of the history.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Item, Resumed};
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_host::within;
use tokio::sync::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use super::log::Log;
use super::update::Update;

/// How many of the latest updates can be found.
const WINDOW: u64 = 100_000;
/// After this time the client is asked to retry. The next search continues where this one stopped.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Ids(Mutex<Index>);

impl Ids {
    /// Returns the position of the first retained update with this id.
    pub(super) async fn find(
        &self,
        edge: &Edge,
        log: &Log,
        id: &str,
    ) -> Result<Option<Position>, Refusal> {
        let Resumed { start, head, .. } = log.bounds(edge).await?;
        let oldest = Position::new(head.epoch.0, head.offset.0.saturating_sub(WINDOW));
        let search = async {
            let mut index = self.0.lock().await;
            index.forget_through(oldest.max(start.before()));
            while index.end < head && index.first(id).is_none() {
                let from = index.end;
                for (item, _) in &log.page_after(edge, from).await?.items {
                    match item {
                        Item::Message(_, message) => {
                            let update = Update::decode(&message.content);
                            index.push(message.position, update.and_then(|one| one.id).as_deref());
                        }
                        Item::Gap(_, gap) => index.push(gap.to, None),
                    }
                }
                if index.end == from {
                    return Err(unfinished());
                }
            }
            Ok(index.first(id))
        };
        let found = within(&*edge.deps().clock, TIMEOUT, search).await;
        found.ok_or_else(unfinished)?
    }
}

fn unfinished() -> Refusal {
    Refusal::new(
        Code::NotReady,
        "this node is still searching for the last event id",
    )
}

#[derive(Default)]
struct Index {
    /// The last position that has been read or forgotten.
    end: Position,
    by_id: BTreeSet<(u128, Position)>,
    in_order: VecDeque<(u128, Position)>,
}

impl Index {
    fn push(&mut self, at: Position, id: Option<&str>) {
        self.end = self.end.max(at);
        if let Some(id) = id {
            self.by_id.insert((hash(id), at));
            self.in_order.push_back((hash(id), at));
        }
    }

    fn forget_through(&mut self, last: Position) {
        self.end = self.end.max(last);
        let count = self.in_order.partition_point(|(_, at)| *at <= last);
        for entry in self.in_order.drain(..count) {
            self.by_id.remove(&entry);
        }
    }

    fn first(&self, id: &str) -> Option<Position> {
        let wanted = hash(id);
        let (found, at) = self.by_id.range((wanted, Position::NONE)..).next()?;
        (*found == wanted).then_some(*at)
    }
}

/// Ignores outer spaces, which an id loses in an HTTP header.
fn hash(id: &str) -> u128 {
    xxh3_128(id.trim_ascii().as_bytes())
}

#[cfg(test)]
mod tests;
