//! Checks that the hash of `core/build.rs` covers all code that can change how a log is applied.

use std::fs;
use std::path::{Path, PathBuf};

use super::{root, walk};

/// Returns the modules that the build script leaves out of the hash, as paths without an extension.
fn unreplicated(core: &Path) -> Vec<PathBuf> {
    let script = fs::read_to_string(core.join("build.rs")).unwrap();
    let (_, list) = script.split_once("const UNREPLICATED").unwrap();
    let (list, _) = list.split_once("];").unwrap();
    let paths = list.split('"').skip(1).step_by(2);
    paths.map(|path| core.join(path)).collect()
}

#[test]
fn replicated_code_imports_only_what_is_hashed() {
    let core = root().join("crates/core");
    let unreplicated = unreplicated(&core);
    let mut files = Vec::new();
    walk(&core.join("src"), &mut files);
    let (left_out, hashed): (Vec<PathBuf>, Vec<PathBuf>) = files.into_iter().partition(|file| {
        let module = file.with_extension("");
        unreplicated.iter().any(|other| module.starts_with(other))
    });
    // The modules directly inside a folder are those that `crate::` names.
    let names: Vec<String> = left_out
        .iter()
        .filter(|file| file.ancestors().nth(3) == Some(&core))
        .map(|file| file.file_stem().unwrap().to_string_lossy().into_owned())
        .collect();
    assert!(names.len() >= unreplicated.len(), "{names:?}");
    for file in hashed {
        let shown = file.strip_prefix(&core).unwrap().display().to_string();
        if shown.contains("tests") || shown.contains("testing") {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        let code = text.lines().map(|line| line.split("//").next().unwrap());
        for path in code.flat_map(|line| line.split("crate::").skip(1)) {
            let mut words = path.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            let module = words.next().unwrap();
            let is_left_out = names.iter().any(|name| name == module);
            assert!(
                !is_left_out,
                "{shown} imports {module}, which is not hashed"
            );
        }
    }
}
