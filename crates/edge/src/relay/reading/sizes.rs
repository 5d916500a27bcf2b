//! The sizes of the results of reads, by which the admission queue charges their flows.

use fanfare_core::admission::ReadKind;
use fanfare_core::gap::{Page, Resumed};
use fanfare_core::pattern_link::{MatchedItem, Matches};
use fanfare_core::presence::{Member, MemberList};
use fanfare_core::state::State;

/// The bytes that a member's id and its place in a list count as.
const MEMBER_BYTES: usize = 64;

pub(crate) trait ReadResult {
    const KIND: ReadKind;

    fn bytes(&self) -> u64;

    fn size(&self) -> (ReadKind, u64) {
        (Self::KIND, self.bytes())
    }
}

impl ReadResult for Resumed {
    const KIND: ReadKind = ReadKind::Position;

    fn bytes(&self) -> u64 {
        0
    }
}

impl ReadResult for MemberList {
    const KIND: ReadKind = ReadKind::Members;

    fn bytes(&self) -> u64 {
        let data = |member: &Member| member.data.as_ref().map_or(0, |data| data.as_str().len());
        let members = self.members.iter();
        members.map(|one| (MEMBER_BYTES + data(one)) as u64).sum()
    }
}

impl ReadResult for State {
    const KIND: ReadKind = ReadKind::State;

    fn bytes(&self) -> u64 {
        self.values.iter().map(|value| value.content.cost()).sum()
    }
}

impl ReadResult for Page {
    const KIND: ReadKind = ReadKind::Page;

    fn bytes(&self) -> u64 {
        self.messages.iter().map(|one| one.content.cost()).sum()
    }
}

impl ReadResult for Matches {
    const KIND: ReadKind = ReadKind::Page;

    fn bytes(&self) -> u64 {
        let bytes = self.items.iter().map(|matched| match &matched.item {
            MatchedItem::Message(message) => message.content.cost(),
            MatchedItem::Gap(_) => 0,
        });
        bytes.sum()
    }
}
