use fanfare_host::RealDisk;
use tempfile::TempDir;

use super::*;
use crate::config::Hidden;
use crate::testing::write;

#[test]
fn secrets_are_read_however_their_file_was_saved() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("secrets.txt");
    let auth = Auth {
        secret_file: path.clone(),
        ..Auth::default()
    };
    let (old, new) = ("o".repeat(32), "n".repeat(32));
    let read_as = |bytes: &[u8]| {
        // Replace the file, as editors do.
        write(&path, bytes);
        read(&auth, &RealDisk).map(|(keys, _)| keys)
    };
    let plain = read_as(format!("{new}\n{old}\n").as_bytes()).unwrap();
    let marked = format!("\u{feff}{new}\r\n\r\n{old}\r\n");
    assert!(plain.is_same(&read_as(marked.as_bytes()).unwrap()));
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(plain.is_same(&read_as(&wide).unwrap()));
    let why = read_as(b"short\n").unwrap_err().to_string();
    assert!(
        why.contains("`auth.secret_file` (")
            && why.contains("line 1: a secret must have at least 32 bytes")
    );
    let why = read_as(format!("{new} \n").as_bytes()).unwrap_err();
    assert!(
        why.to_string()
            .contains("must not begin or end with a space"),
        "{why}"
    );
}

#[test]
fn the_dev_secret_is_refused_in_a_file_too() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("secrets");
    write(&path, format!("{}\n{DEV_SECRET}\n", "s".repeat(32)));
    let auth = Auth {
        secret_file: path,
        ..Auth::default()
    };
    let why = read(&auth, &RealDisk).map(drop).unwrap_err().to_string();
    assert!(why.contains("which everybody knows"), "{why}");
}

#[test]
fn a_secret_in_a_pipe_is_read_to_its_end_and_kept() {
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;

    let secret = "s".repeat(32);
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(secret.as_bytes()).unwrap();
    drop(writer);
    let auth = Auth {
        secret_file: format!("/dev/fd/{}", reader.as_raw_fd()).into(),
        ..Auth::default()
    };
    for _ in 0..2 {
        let (keys, _) = read(&auth, &RealDisk).unwrap();
        assert!(keys.is_same(&Keys::secrets(&secret).unwrap()));
    }
}

#[test]
fn a_missing_file_is_named() {
    let auth = Auth {
        secret: Hidden(DEV_SECRET.to_owned()),
        public_key_file: "/nowhere/issuer.pem".into(),
        ..Auth::default()
    };
    let why = read(&auth, &RealDisk).unwrap_err().to_string();
    assert!(
        why.starts_with("`auth.public_key_file` (/nowhere/issuer.pem): "),
        "{why}"
    );
}
