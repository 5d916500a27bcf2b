//! Checks that every command has examples, `--json`, an entry in the docs and help that wraps well.

use clap::CommandFactory as _;

use super::*;

#[test]
fn the_commands_are_consistent() {
    Args::command().debug_assert();
}

#[test]
fn every_command_shows_an_example() {
    fn check(command: &clap::Command, path: &str) {
        let own: Vec<_> = command
            .get_subcommands()
            .filter(|c| c.get_name() != "help")
            .collect();
        if own.is_empty() {
            let after = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            assert!(after.contains("fanfare "), "{path} has no example");
        }
        for sub in own {
            check(sub, &format!("{path} {}", sub.get_name()));
        }
    }
    check(&Args::command(), "fanfare");
}

#[test]
fn every_command_with_machine_readable_output_accepts_json() {
    fn check(command: &clap::Command, path: &str) {
        let own = command.get_subcommands().filter(|c| c.get_name() != "help");
        let own: Vec<_> = own.collect();
        // These commands run until they are stopped, or have their own output format.
        let others = [
            "fanfare dev",
            "fanfare serve",
            "fanfare completions",
            "fanfare man",
        ];
        if own.is_empty() && !others.contains(&path) {
            let mut flags = command.get_arguments().filter_map(|arg| arg.get_long());
            assert!(flags.any(|flag| flag == "json"), "{path} lacks --json");
        }
        for sub in own {
            check(sub, &format!("{path} {}", sub.get_name()));
        }
    }
    check(&Args::command(), "fanfare");
}

#[test]
fn every_command_is_documented() {
    fn check(command: &clap::Command, path: &str, page: &str) {
        let own = command.get_subcommands();
        let own = own.filter(|c| c.get_name() != "help" && !c.is_hide_set());
        let own: Vec<_> = own.collect();
        if own.is_empty() {
            assert!(
                page.contains(&format!("`{path}`")),
                "docs/commands.md lacks `{path}`"
            );
        }
        for sub in own {
            check(sub, &format!("{path} {}", sub.get_name()), page);
        }
    }
    let page = include_str!("../../../../docs/commands.md");
    check(&Args::command(), "fanfare", page);
}

#[test]
fn patterns_are_separated_by_commas_on_every_command() {
    fn check(command: &clap::Command, found: &mut usize) {
        let patterns = command.get_arguments().filter(|arg| {
            let names = arg.get_value_names().unwrap_or_default();
            arg.get_long().is_some() && names.iter().any(|name| name.as_str() == "PATTERN")
        });
        for arg in patterns {
            assert_eq!(arg.get_value_delimiter(), Some(','), "{arg} of {command}");
            *found += 1;
        }
        command
            .get_subcommands()
            .for_each(|command| check(command, found));
    }
    let mut found = 0;
    check(&Args::command(), &mut found);
    assert!(found > 6, "{found}");
}

#[test]
fn times_have_units() {
    assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
    for day in ["24h", "1d", "1 day", " 1D", "1440 minutes"] {
        assert_eq!(duration(day), Ok(Duration::from_secs(86_400)), "{day}");
    }
    assert_eq!(duration("2w"), duration("14d"));
    assert!(duration("90").is_err());
    assert!(duration("s").is_err());
    assert!(duration("99999999999999999999d").is_err());
}

#[test]
fn help_wraps_at_the_terminal_and_nowhere_else() {
    fn check(command: &clap::Command, path: &str) {
        let after = command.get_after_help().map(ToString::to_string);
        let after = after.unwrap_or_default();
        let lines: Vec<&str> = after.lines().collect();
        for line in &lines {
            let is_example = line.starts_with(' ');
            assert!(!is_example || line.chars().count() <= 80, "{path}: {line}");
        }
        for pair in lines.windows(2) {
            let is_text = |line: &str| !line.is_empty() && !line.starts_with(' ');
            let broken = is_text(pair[0]) && is_text(pair[1]);
            assert!(!broken, "{path}: a paragraph is one line: {}", pair[1]);
        }
        for sub in command.get_subcommands() {
            check(sub, &format!("{path} {}", sub.get_name()));
        }
    }
    check(&Args::command(), "fanfare");
}
