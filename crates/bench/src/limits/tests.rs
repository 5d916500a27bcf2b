use super::*;

#[test]
fn a_send_costs_something_and_a_disk_takes_its_time() {
    let dir = tempfile::tempdir().unwrap();
    assert!(send_cpu(128).unwrap() > Duration::ZERO);
    assert_eq!(rounds(128).unwrap().len(), u64::from(ROUNDS));
    let synced = fdatasync(dir.path(), 2, Duration::from_millis(50)).unwrap();
    assert!(synced.len() >= 2);
    let left = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(left, 0, "files are removed");
}
