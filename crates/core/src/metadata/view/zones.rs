//! Records the zones that nodes report.

use crate::id::{Generation, NodeId};
use crate::level;
use crate::view::{Refusal, View};

/// Maximum length of a zone's name, in bytes.
const MAX_NAME: usize = 64;

/// Returns true if a node can have this zone at this feature level.
pub(super) fn is_valid(zone: Option<&str>, level: u32) -> bool {
    zone.is_none_or(|name| level >= level::ZONES && (1..=MAX_NAME).contains(&name.len()))
}

impl View {
    pub(super) fn set_zone(
        &mut self,
        id: NodeId,
        generation: Generation,
        zone: Option<&str>,
    ) -> Result<u64, Refusal> {
        if !is_valid(zone, self.level) {
            return Err(Refusal::BadNode);
        }
        let version = self.version;
        let node = self.present(id)?;
        if generation < node.generation {
            let recorded = node.generation;
            return Err(Refusal::OldGeneration { node: id, recorded });
        }
        if node.zone.as_deref() == zone {
            return Ok(version);
        }
        node.zone = zone.map(str::to_owned);
        Ok(self.changed())
    }
}

#[cfg(test)]
mod tests;
