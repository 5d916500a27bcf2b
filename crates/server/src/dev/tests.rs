use super::*;

#[test]
fn ports_match_the_documentation() {
    let first = Addresses::of(1, 0).unwrap();
    assert_eq!((first.edge.port(), first.grpc.port()), (8080, 9090));
    assert_eq!((first.peer.port(), first.ops.port()), (7070, 9100));
    assert_eq!(Addresses::of(3, 100).unwrap().edge.port(), 8182);
    assert!(Addresses::of(9, 60_000).is_none());
}

#[test]
fn only_the_ports_for_clients_leave_loopback() {
    let usual = Addresses::of(1, 0).unwrap();
    let open = usual.listening_on(Ipv4Addr::UNSPECIFIED.into());
    assert!(open.edge.ip().is_unspecified() && open.grpc.ip().is_unspecified());
    assert_eq!((open.peer, open.ops), (usual.peer, usual.ops));
    assert_eq!(open.reachable(), usual);
}

#[test]
fn only_a_directory_created_by_dev_is_emptied() {
    let dir = tempfile::tempdir().unwrap();
    let foreign = dir.path().join("photos");
    RealDisk.create_dir_all(&foreign.join("2026")).unwrap();
    assert!(prepare(&foreign, true).is_err());
    assert_eq!(RealDisk.list(&foreign).unwrap().len(), 1);

    let own = dir.path().join("dev");
    prepare(&own, false).unwrap();
    RealDisk.create_dir_all(&own.join("n1")).unwrap();
    prepare(&own, false).unwrap();
    assert_eq!(RealDisk.list(&own).unwrap().len(), 2, "kept");
    prepare(&own, true).unwrap();
    assert_eq!(RealDisk.list(&own).unwrap().len(), 1, "only the mark");
}

#[test]
fn the_data_of_a_running_cluster_is_not_emptied() {
    let dir = tempfile::tempdir().unwrap();
    let node = dir.path().join("n2");
    prepare(dir.path(), false).unwrap();
    RealDisk.create_dir_all(&node).unwrap();
    let running = RealDisk.lock(&node, true).unwrap();
    assert!(prepare(dir.path(), true).is_err() && node.exists());
    running.release();
    assert!(prepare(dir.path(), true).is_ok() && !node.exists());
}
