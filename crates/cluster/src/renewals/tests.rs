use fanfare_host::MemDisk;

use super::*;

#[test]
fn a_renewal_file_from_an_earlier_release_is_readable() {
    let (disk, dir) = (MemDisk::new(), Path::new("/data"));
    let renewed = Renewed {
        generation: Generation(7),
        count: 1 << 40,
    };
    disk.create_dir_all(dir).unwrap();
    assert_eq!(Renewed::read(&disk, dir), None);
    renewed.write(&disk, dir).unwrap();
    assert_eq!(Renewed::read(&disk, dir), Some(renewed));
    let now = [("renewed".to_owned(), renewed.encode())].into();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/v6/renewed.txt");
    let old = fanfare_host::golden::values(Path::new(file), &now);
    assert_eq!(Renewed::decode(&old["renewed"]), Some(renewed));
}

#[test]
fn renewals_of_another_start_do_not_apply_to_this_one() {
    let renewed = Renewed {
        generation: Generation(7),
        count: 9,
    };
    let counts = [6, 7, 8].map(|start| renewed.in_start(Generation(start)));
    assert_eq!(counts, [None, Some(9), None]);
}
