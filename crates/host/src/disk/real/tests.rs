use super::*;

#[test]
fn a_deleted_moved_or_replaced_directory_is_detected() {
    let root = tempfile::tempdir().unwrap();
    let (dir, aside) = (root.path().join("data"), root.path().join("aside"));
    let disk = RealDisk;
    disk.create_dir_all(&dir).unwrap();
    let held = disk.hold(&dir).unwrap().unwrap();
    assert!(held.still_exists().unwrap());
    disk.rename(&dir, &aside).unwrap();
    assert!(!held.still_exists().unwrap());
    disk.create_dir_all(&dir).unwrap();
    assert!(!held.still_exists().unwrap(), "another one");
    disk.remove_dir(&dir).unwrap();
    disk.rename(&aside, &dir).unwrap();
    assert!(held.still_exists().unwrap());
    disk.remove_dir(&dir).unwrap();
    disk.create_dir_all(&dir).unwrap();
    assert!(!held.still_exists().unwrap());
}

#[test]
fn a_directory_has_one_lock_holder_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk;
    // Locking a directory that was never used does not create a lock file.
    drop(disk.lock(dir.path(), false).unwrap());
    assert_eq!(disk.list(dir.path()).unwrap().len(), 0);
    let held = disk.lock(dir.path(), true).unwrap();
    for make in [true, false] {
        let refused = disk.lock(dir.path(), make).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
    }
    let clone = held.clone();
    drop(held);
    assert!(disk.lock(dir.path(), true).is_err());
    clone.release();
    let held = disk.lock(dir.path(), false).unwrap();
    held.keep();
    drop(held);
    assert!(disk.lock(dir.path(), true).is_err(), "the process is there");
}

#[test]
fn uncaching_a_file_keeps_its_synced_and_unsynced_bytes() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("file");
    let file = RealDisk.open(&path, Open::Create).unwrap();
    file.write_all_at(&[1; 8_192], 0).unwrap();
    file.sync().unwrap();
    file.write_all_at(&[2; 8_192], 8_192).unwrap();
    file.uncache().unwrap();
    let mut read = vec![0_u8; 16_384];
    file.read_exact_at(&mut read, 0).unwrap();
    assert_eq!(read, [[1_u8; 8_192], [2; 8_192]].concat());
}
