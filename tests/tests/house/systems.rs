//! The usual build is for Linux, so it does not notice a call that macOS or Windows lacks.

use std::fs;

use super::{root, sources};

/// Text that ties code to an operating system.
const SPECIFIC: [&str; 13] = [
    "std::os::",
    "signal::unix",
    "signal::windows",
    "rustix",
    "libc::",
    "winapi",
    "fs4",
    "UnixStream",
    "UnixListener",
    "raw_os_error()",
    "set_reuse",
    "\"/proc/",
    "\"/dev/tty",
];

fn is_specific(line: &str) -> bool {
    let is_condition = ["cfg(", "cfg!(", "cfg_attr("]
        .iter()
        .any(|cfg| line.contains(cfg));
    let names_a_system = ["unix", "windows", "target_"]
        .iter()
        .any(|name| line.contains(name));
    (is_condition && names_a_system) || SPECIFIC.iter().any(|text| line.contains(text))
}

#[test]
fn only_one_module_depends_on_the_operating_system() {
    for path in sources() {
        let shown = path.strip_prefix(root()).unwrap().display().to_string();
        // Tests run only on Linux.
        if shown.contains("tests") || shown.starts_with("crates/host/src/system") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let code = text.lines().take_while(|line| *line != "mod tests {");
        let found: Vec<&str> = code.filter(|line| is_specific(line)).collect();
        assert!(found.is_empty(), "{shown}: use host::system for {found:?}");
    }
}
