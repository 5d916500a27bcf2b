//! Computes the length of a table without writing it.

use crate::block::{HEADER_LEN, TARGET_LEN, data_target_len, is_full, shared_len};
use crate::filter;
use crate::format::{CHECKSUM_LEN, Footer, Pointer};
use crate::listing::Kind;

/// Follows the layout of a [`Writer`](crate::Writer), and keeps only lengths.
pub struct Measure {
    kind: Kind,
    /// The bytes of all records and of all closed blocks.
    length: u64,
    data: Block,
    index: Block,
    root: Block,
    /// The number of keys below `index`.
    keys: usize,
}

#[derive(Default)]
struct Block {
    len: usize,
    last_key: Vec<u8>,
}

impl Block {
    /// Adds a record, and returns its length.
    fn add(&mut self, key: &[u8], value_len: usize) -> u64 {
        if self.len == 0 {
            self.last_key.clear();
        }
        let len = HEADER_LEN + key.len() - shared_len(&self.last_key, key) + value_len;
        key.clone_into(&mut self.last_key);
        self.len += len;
        len as u64
    }
}

impl Measure {
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            length: 0,
            data: Block::default(),
            index: Block::default(),
            root: Block::default(),
            keys: 0,
        }
    }

    /// Adds a record, and returns the bytes by which the table grows.
    pub fn add(&mut self, key: &[u8], value_len: usize) -> u64 {
        let before = self.length;
        let target_len = data_target_len(self.kind);
        if is_full(self.data.len, key.len() + value_len, target_len) {
            self.close_data_block();
            if is_full(self.index.len, key.len() + Pointer::LEN, TARGET_LEN) {
                self.close_index_block();
            }
        }
        self.length += self.data.add(key, value_len);
        self.keys += 1;
        self.length - before
    }

    /// Returns the length of the table. It is 0 without records, which need no table.
    pub fn finish(mut self) -> u64 {
        if self.length == 0 {
            return 0;
        }
        self.close_data_block();
        self.close_index_block();
        self.length + u64::from(CHECKSUM_LEN + Footer::LEN + CHECKSUM_LEN)
    }

    fn close_data_block(&mut self) {
        self.data.len = 0;
        self.length += u64::from(CHECKSUM_LEN) + self.index.add(&self.data.last_key, Pointer::LEN);
    }

    fn close_index_block(&mut self) {
        let mut pointers = Pointer::LEN;
        if self.kind == Kind::Rows {
            self.length += filter::len(self.keys) as u64 + u64::from(CHECKSUM_LEN);
            pointers += Pointer::LEN;
        }
        (self.index.len, self.keys) = (0, 0);
        self.length += u64::from(CHECKSUM_LEN) + self.root.add(&self.index.last_key, pointers);
    }
}
