//! Checks that a crate's modules have no import cycles, so that each can be read after its
//! dependencies. A parent and its own children may use each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::{LAYERS, root, walk};

/// A module path, which identifies a file.
type Module = Vec<String>;

fn module(src: &Path, file: &Path) -> Module {
    let inside = file.strip_prefix(src).unwrap().with_extension("");
    let names = inside
        .iter()
        .map(|name| name.to_string_lossy().into_owned());
    let mut names: Module = names.collect();
    names.pop_if(|last| ["lib", "main", "mod"].contains(&last.as_str()));
    names
}

/// Returns the non-test code of a file, without comments.
fn product(text: &str) -> String {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = product.lines().map(|line| line.split("//").next().unwrap());
    lines.collect::<Vec<_>>().join("\n")
}

/// Expands a use tree such as `a::{b, c::{d, e}}` into paths.
fn leaves(tree: &str, before: &[String], out: &mut Vec<Module>) {
    let names = |path: &str| -> Module {
        let names = path
            .split("::")
            .filter_map(|name| name.split_whitespace().next());
        before
            .iter()
            .cloned()
            .chain(names.map(str::to_owned))
            .collect()
    };
    let Some((path, inner)) = tree.split_once('{') else {
        return out.push(names(tree));
    };
    let inner = inner.rsplit_once('}').map_or(inner, |(inner, _)| inner);
    let (mut depth, mut begin) = (0, 0);
    for (at, letter) in inner.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                leaves(&inner[begin..at], &names(path), out);
                begin = at + 1;
            }
            _ => {}
        }
    }
    if !inner[begin..].trim().is_empty() {
        leaves(&inner[begin..], &names(path), out);
    }
}

/// Returns the crate-local paths in imports and in code.
fn paths(text: &str) -> Vec<Module> {
    let mut out = Vec::new();
    for begin in ["crate::", "super::"] {
        for (at, _) in text.match_indices(begin) {
            let inside = text[..at].ends_with("::") || text[..at].ends_with(char::is_alphanumeric);
            let line = text[..at].rsplit('\n').next().unwrap().trim();
            let imports = line.ends_with("use");
            let ends = |letter: char| match imports {
                true => letter == ';',
                false => !letter.is_alphanumeric() && letter != '_' && letter != ':',
            };
            let end = text[at..].find(ends).map_or(text.len(), |end| at + end);
            if !inside {
                leaves(&text[at..end], &[], &mut out);
            }
        }
    }
    out
}

/// Resolves a path used in `from` to the file that it refers to.
fn target(from: &Module, path: &[String], files: &BTreeMap<Module, PathBuf>) -> Module {
    let mut at = from.clone();
    let mut rest = path;
    while let Some((first, others)) = rest.split_first() {
        match first.as_str() {
            "crate" => at.clear(),
            "super" => drop(at.pop()),
            _ => break,
        }
        rest = others;
    }
    at.extend_from_slice(rest);
    while !files.contains_key(&at) && at.pop().is_some() {}
    at
}

/// Returns the files of a crate that are in a cycle or between two cycles, with their imports.
fn cycles(krate: &str) -> BTreeMap<Module, BTreeSet<Module>> {
    let src = root().join("crates").join(krate).join("src");
    let mut all = Vec::new();
    walk(&src, &mut all);
    all.retain(|file| file.extension().is_some_and(|kind| kind == "rs"));
    let files: BTreeMap<Module, PathBuf> = all
        .into_iter()
        .map(|file| (module(&src, &file), file))
        .filter(|(module, _)| !module.iter().any(|name| name.contains("test")))
        .collect();
    let mut imports: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for (module, file) in &files {
        let text = product(&fs::read_to_string(file).unwrap());
        let found = paths(&text);
        let targets = found.iter().map(|path| target(module, path, &files));
        let others =
            targets.filter(|other| !other.starts_with(module) && !module.starts_with(other));
        imports.insert(module.clone(), others.collect());
    }
    // A file that imports nothing, or that nothing imports, is not in a cycle.
    loop {
        let wanted: BTreeSet<Module> = imports.values().flatten().cloned().collect();
        let before = imports.len();
        imports.retain(|module, others| !others.is_empty() && wanted.contains(module));
        let left: BTreeSet<Module> = imports.keys().cloned().collect();
        for others in imports.values_mut() {
            others.retain(|other| left.contains(other));
        }
        if imports.len() == before {
            return imports;
        }
    }
}

#[test]
fn files_of_a_crate_import_each_other_one_way() {
    let mut report = String::new();
    for (krate, _) in LAYERS {
        for (module, others) in cycles(krate) {
            let others: Vec<String> = others.iter().map(|other| other.join("::")).collect();
            let line = format!(
                "{krate}::{} imports {}\n",
                module.join("::"),
                others.join(", ")
            );
            report.push_str(&line);
        }
    }
    assert!(report.is_empty(), "import cycle:\n{report}");
}

#[test]
fn imports_are_parsed_correctly() {
    let text = "use crate::{a::{B, c}, d::e as f};\nfn x() -> super::g::H { fanfare::crate::i() }";
    let mut found: Vec<String> = paths(text).iter().map(|path| path.join("/")).collect();
    found.sort();
    assert_eq!(found, ["crate/a/B", "crate/a/c", "crate/d/e", "super/g/H"]);
}
