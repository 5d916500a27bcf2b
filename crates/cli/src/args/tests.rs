//! Checks that every command has examples, `--json`, an entry in the docs and help that wraps well.

use std::time::Duration;

use clap::CommandFactory as _;

use super::*;

/// Returns all commands except `help`, each with its path, such as `fanfare topic list`.
fn commands() -> Vec<(String, clap::Command)> {
    let mut all = Vec::new();
    let mut pending = vec![("fanfare".to_owned(), Args::command())];
    while let Some((path, command)) = pending.pop() {
        for sub in command.get_subcommands().filter(|c| c.get_name() != "help") {
            pending.push((format!("{path} {}", sub.get_name()), sub.clone()));
        }
        all.push((path, command));
    }
    all
}

/// Returns the commands that have no subcommands.
fn leaves() -> impl Iterator<Item = (String, clap::Command)> {
    commands().into_iter().filter(|(_, c)| !c.has_subcommands())
}

fn after_help(command: &clap::Command) -> String {
    let after = command.get_after_help().map(ToString::to_string);
    after.unwrap_or_default()
}

#[test]
fn the_commands_are_consistent() {
    Args::command().debug_assert();
}

#[test]
fn every_command_shows_an_example() {
    for (path, command) in leaves() {
        let after = after_help(&command);
        assert!(after.contains("fanfare "), "{path} has no example");
    }
}

#[test]
fn every_command_with_machine_readable_output_accepts_json() {
    // These commands run until they are stopped, or have their own output format.
    let others = ["dev", "serve", "completions", "man"].map(|name| format!("fanfare {name}"));
    for (path, command) in leaves().filter(|(path, _)| !others.contains(path)) {
        let mut flags = command.get_arguments().filter_map(|arg| arg.get_long());
        assert!(flags.any(|flag| flag == "json"), "{path} lacks --json");
    }
}

#[test]
fn every_command_is_documented() {
    let page = include_str!("../../../../docs/commands.md");
    for (path, _) in leaves().filter(|(_, command)| !command.is_hide_set()) {
        let quoted = format!("`{path}`");
        assert!(page.contains(&quoted), "docs/commands.md lacks {quoted}");
    }
}

#[test]
fn patterns_are_separated_by_commas_on_every_command() {
    let mut found = 0;
    for (_, command) in commands() {
        let patterns = command.get_arguments().filter(|arg| {
            let names = arg.get_value_names().unwrap_or_default();
            arg.get_long().is_some() && names.iter().any(|name| name.as_str() == "PATTERN")
        });
        for arg in patterns {
            assert_eq!(arg.get_value_delimiter(), Some(','), "{arg} of {command}");
            found += 1;
        }
    }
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
fn prune_does_not_take_a_month_for_a_minute() {
    let parse = |time: &str| {
        let words = ["fanfare", "snapshot", "prune", "dir", "--keep-within", time];
        Args::command().try_get_matches_from(words)
    };
    for month in ["1M", "6 M", "1M "] {
        let error = parse(month).unwrap_err().to_string();
        assert!(error.contains("write `30d`"), "{error}");
    }
    for time in ["30d", "1D", "1m"] {
        parse(time).unwrap();
    }
}

#[test]
fn help_wraps_at_the_terminal_and_nowhere_else() {
    for (path, command) in commands() {
        let after = after_help(&command);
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
    }
}
