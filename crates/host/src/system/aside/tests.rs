use super::*;

/// Returns `NAME=CONTENTS` for each file.
fn files(dir: &Path) -> Vec<String> {
    let describe = |entry: fs::DirEntry| {
        let text = fs::read_to_string(entry.path()).unwrap();
        format!("{}={text}", entry.file_name().display())
    };
    let mut files = Vec::from_iter(fs::read_dir(dir).unwrap().flatten().map(describe));
    files.sort();
    files
}

#[test]
fn a_file_is_replaced_only_if_the_new_one_arrives() {
    let dir = tempfile::tempdir().unwrap();
    let (from, to) = (dir.path().join("a.new"), dir.path().join("a.wal"));
    fs::write(&to, "old").unwrap();
    assert!(replace(&from, &to).is_err());
    assert_eq!(files(dir.path()), ["a.wal=old"]);
    fs::write(&from, "new").unwrap();
    replace(&from, &to).unwrap();
    assert_eq!(files(dir.path()), ["a.wal=new"]);
}

#[test]
fn a_kill_at_any_step_leaves_the_old_file_or_the_new_one() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("log");
    fs::create_dir(&dir).unwrap();
    for (name, text) in [
        ("a.wal.fanfare-replaced", "old"),
        ("b.wal.fanfare-replaced", "old"),
        ("b.wal", "new"),
        ("1.fanfare-removed", "old"),
    ] {
        fs::write(dir.join(name), text).unwrap();
    }
    recover_dir(root.path()).unwrap();
    assert_eq!(files(&dir), ["a.wal=old", "b.wal=new"]);
}

#[test]
fn a_directory_is_removed_once_it_has_only_removed_files() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("replica");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("1.fanfare-removed"), "").unwrap();
    fs::write(dir.join("table"), "").unwrap();
    assert!(remove_dir(&dir).is_err() && remove_file(&dir).is_err());
    remove_file(&dir.join("table")).unwrap();
    remove_dir(&dir).unwrap();
    assert!(files(root.path()).is_empty());
}

#[test]
fn a_file_is_not_recovered_while_its_owner_replaces_it() {
    let dir = tempfile::tempdir().unwrap();
    let owner = fs::File::create(dir.path().join("a.fanfare-replaced")).unwrap();
    owner.lock().unwrap();
    assert!(recover_file(&dir.path().join("a")).is_err());
    drop(owner);
    recover_file(&dir.path().join("a")).unwrap();
    assert_eq!(files(dir.path()), ["a="]);
}

#[test]
fn a_call_is_repeated_only_while_the_file_is_in_use() {
    let in_use = io::Error::from_raw_os_error(ERROR_SHARING_VIOLATION);
    let mut errors = [in_use, io::ErrorKind::NotFound.into()].into_iter();
    let done = retry_while_in_use(|| errors.next().map_or(Ok(()), Err));
    assert_eq!(done.unwrap_err().kind(), io::ErrorKind::NotFound);
}
