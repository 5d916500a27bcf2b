//! The device addresses that push providers have reported as invalid.
//!
//! A client may still have such an address, and only a refused registration tells the client to get
//! a new address.

use std::collections::{BTreeSet, VecDeque};

use crate::push::device::DeviceId;
use crate::shard::outbound_rows::OutboundRow;

/// The number of invalid addresses that a shard remembers, in about 400 kB.
///
/// An address that was dropped can be registered again. Its device then loses another notification,
/// after which the address is remembered again.
const MAX_ADDRESSES: usize = 8_192;

#[derive(Debug, Default)]
pub(super) struct GoneAddresses {
    /// The members of `ids` in the order of insertion, so that the oldest can be dropped.
    order: VecDeque<DeviceId>,
    ids: BTreeSet<DeviceId>,
}

impl GoneAddresses {
    pub(super) fn contains(&self, id: DeviceId) -> bool {
        self.ids.contains(&id)
    }

    /// Remembers an invalid address. Returns false if the address is already known.
    pub(super) fn insert(&mut self, id: DeviceId) -> bool {
        if !self.ids.insert(id) {
            return false;
        }
        self.order.push_back(id);
        if self.order.len() > MAX_ADDRESSES
            && let Some(oldest) = self.order.pop_front()
        {
            self.ids.remove(&oldest);
        }
        true
    }

    pub(super) fn freeze(&self) -> impl Iterator<Item = OutboundRow> + use<> {
        self.order.clone().into_iter().map(OutboundRow::GoneAddress)
    }
}

#[test]
fn only_the_latest_addresses_are_remembered() {
    let id = |number: usize| DeviceId((number as u128).to_le_bytes());
    let mut gone = GoneAddresses::default();
    assert!((0..=MAX_ADDRESSES).all(|number| gone.insert(id(number))));
    assert!(!gone.insert(id(MAX_ADDRESSES)));
    assert!(!gone.contains(id(0)) && gone.contains(id(1)));
    assert_eq!(gone.freeze().count(), MAX_ADDRESSES);
}
