//! The flags of topic rules, one for each of their definitions.

use clap::builder::{BoolValueParser, PossibleValuesParser, TypedValueParser as _, ValueParser};
use clap::{Arg, ArgGroup, ArgMatches, Args, Command, Error, FromArgMatches, value_parser};
use fanfare_core::level::ON_DISK;
use fanfare_core::rule::{DEFINITIONS, Definition, Kind, PatternRules, Value, parse_age};

use super::time::warn_of_months;

/// The rules that were given as flags. `FOR_PATTERN` adds those that only a pattern can have.
#[derive(Clone, Debug, Default)]
pub struct RuleFlags<const FOR_PATTERN: bool = false>(pub PatternRules);

impl<const FOR_PATTERN: bool> Args for RuleFlags<FOR_PATTERN> {
    fn augment_args(command: Command) -> Command {
        let layer = DEFINITIONS.iter().filter(|rule| !rule.is_pattern_only());
        let group = ArgGroup::new("Rules").args(layer.map(|rule| rule.name));
        let offered = |rule: &&Definition| FOR_PATTERN || !rule.is_pattern_only();
        let flags = DEFINITIONS.iter().filter(offered).map(flag);
        command.group(group.multiple(true)).args(flags)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const FOR_PATTERN: bool> FromArgMatches for RuleFlags<FOR_PATTERN> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches).map(|()| flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        for rule in DEFINITIONS {
            if let Ok(Some(value)) = matches.try_get_one::<Value>(rule.name) {
                rule.set(&mut self.0, value.clone());
            }
        }
        Ok(())
    }
}

fn flag(rule: &'static Definition) -> Arg {
    let delay = |raw: &str| {
        let delay = rule.parse_delay(raw).map(Value::Delay);
        delay.inspect(|_| warn_of_months(raw))
    };
    let (unit, parser): (_, ValueParser) = match rule.kind {
        Kind::Word { words, .. } => (
            "WORD",
            PossibleValuesParser::new(words.iter().copied())
                .map(Value::Word)
                .into(),
        ),
        Kind::Count(_) => ("N", value_parser!(u64).map(Value::Number).into()),
        Kind::Size(_) => ("SIZE", size.map(Value::Number).into()),
        Kind::Age(_) => ("TIME", parse_age.map(Value::Age).into()),
        Kind::Delay(_) => ("TIME", delay.into()),
        Kind::Switch(_) => ("BOOL", BoolValueParser::new().map(Value::Switch).into()),
    };
    // Clap needs static names, and a process defines its flags only a few times.
    let (long, upper): (&str, &str) = (rule.flag().leak(), rule.name.to_uppercase().leak());
    let flag = Arg::new(rule.name).long(long).help(rule.help);
    let flag = flag.value_name(if rule.level < ON_DISK { upper } else { unit });
    let flag = flag.value_parser(parser);
    if matches!(rule.kind, Kind::Switch(_)) {
        return flag.num_args(0..=1).default_missing_value("true");
    }
    flag
}

/// Parses a size in the syntax of a node's configuration file.
fn size(raw: &str) -> Result<u64, String> {
    fanfare_server::config::bytes(raw)
        .map_err(|_| "expected a number of bytes, or a size such as 4MiB".to_owned())
}
