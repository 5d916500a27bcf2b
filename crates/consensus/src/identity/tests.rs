//! Tests that the marker survives power cuts and detects every flipped bit.

use std::sync::Arc;

use fanfare_host::{MemDisk, Open, VolatileDisk};

use super::*;
use crate::testing::damaged;

const CLUSTER: ClusterId = ClusterId(0xC0FFEE);
const NODE: NodeId = NodeId(3);
const DISK: DiskId = DiskId(77);

fn dir() -> &'static Path {
    Path::new("/data")
}

#[test]
fn a_marker_is_created_once_and_counts_starts_across_power_cuts() {
    let below = MemDisk::new();
    for start in 0..4 {
        let disk = VolatileDisk::new(Arc::new(below.clone()));
        let marker = match Identity::read(&disk, dir()) {
            Err(IdentityError::Missing { .. }) => {
                assert_eq!(start, 0);
                Identity::create(&disk, dir(), CLUSTER, NODE, DISK).unwrap()
            }
            found => found.unwrap(),
        };
        assert_eq!(marker.generation, Generation(start));
        let next = marker.next_generation(&disk, dir()).unwrap();
        assert_eq!(next.generation, Generation(start + 1));
        let again = Identity::create(&disk, dir(), CLUSTER, NODE, DISK);
        assert!(matches!(again, Err(IdentityError::Exists { .. })));
        disk.kill();
    }
}

#[test]
fn a_flipped_or_truncated_marker_is_reported_as_corrupt_not_missing() {
    let disk = MemDisk::new();
    Identity::create(&disk, dir(), CLUSTER, NODE, DISK).unwrap();
    let file = disk.open(&dir().join(NAME), Open::Write).unwrap();
    let mut good = [0; SIZE];
    file.read_exact_at(&mut good, 0).unwrap();
    for bit in 0..SIZE * 8 {
        let mut bad = good;
        bad[bit / 8] ^= 1 << (bit % 8);
        file.write_all_at(&bad, 0).unwrap();
        let refused = Identity::read(&disk, dir());
        let refused = refused.expect_err("a flipped bit was not detected");
        let known = matches!(
            refused,
            IdentityError::Corrupt { .. } | IdentityError::Newer { .. }
        );
        assert!(known, "bit {bit}: {refused}");
    }
    file.write_all_at(&good, 0).unwrap();
    for length in 0..SIZE {
        let short = damaged(&disk, &path(dir()), |bytes| bytes.truncate(length));
        assert!(matches!(
            Identity::read(&short, dir()),
            Err(IdentityError::Corrupt { .. })
        ));
    }
}
