use fanfare_host::MemDisk;
use futures_util::{FutureExt as _, pin_mut};

use super::*;

fn hint() -> Hint {
    use fanfare_core::id::{ClusterId, DiskId, NodeId, ReplicaId};
    use fanfare_core::placement::{self, Zones};
    use fanfare_core::view::{Addresses, Bootstrap, Command, NewNode, Replica};
    let node = NodeId(2);
    let mut view = View::empty();
    view.apply(&Command::Bootstrap(Bootstrap {
        cluster: ClusterId(7 << 100),
        level: 2,
        payload_limit: 65_536,
        nodes: vec![NewNode {
            id: node,
            name: "n2".to_owned(),
            disk: DiskId(4 << 90),
            level: 2,
            addresses: Addresses {
                peer: "10.0.0.2:7070".to_owned(),
                ..Addresses::default()
            },
            zone: None,
        }],
        meta: vec![Replica {
            id: ReplicaId(3),
            node,
        }],
        shards: placement::first(&[node].into(), Zones::default(), 2),
    }));
    Hint { begun: true, view }
}

#[test]
fn a_hint_file_from_an_earlier_release_is_readable() {
    let dir = Path::new("/data");
    let disk = MemDisk::new();
    disk.create_dir_all(dir).unwrap();
    hint().write(&disk, dir).unwrap();
    let now = read_file(&disk, &path(dir), MAX_BYTES).unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/v1/hint.txt");
    let now = [("view.hint".to_owned(), now)].into();
    let old = fanfare_host::golden::values(Path::new(file), &now);
    assert_eq!(parse(&old["view.hint"]), Some(hint()));
}

#[tokio::test]
async fn a_cancelled_write_keeps_its_place_in_the_order() {
    let (turns, disk) = (WriteLock::default(), MemDisk::new());
    let first = turns.take(|_, _| 1).await;
    let second = turns.take(|_, _| 2);
    pin_mut!(second);
    assert!((&mut second).now_or_never().is_none(), "two writes at once");
    assert_eq!(first(&disk, Path::new("/data")), 1);
    assert_eq!(second.await(&disk, Path::new("/data")), 2);
}
