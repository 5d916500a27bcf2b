//! Parses the file of `fanfare topic apply`. Every mistake is reported with its line.

use std::ops::Range;

use fanfare_core::limit::PAYLOAD;
use fanfare_core::name::TopicPattern;
use fanfare_core::quota::{BadQuota, Quota, QuotaLimits, QuotaTable, TenantPattern};
use fanfare_core::rule::{Class, CreatePolicy, PatternRules, RuleLayer, RuleTable};
use fanfare_gateway::admin_json::{set_limit, set_rule};
use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The contents of a rules file.
#[derive(Debug, Default)]
pub struct RulesFile {
    pub create: Option<CreatePolicy>,
    /// The defaults that the file sets. They never have a class.
    pub defaults: Section<RuleLayer>,
    pub rules: Vec<(TopicPattern, Section<PatternRules>)>,
    pub quotas: Vec<(TenantPattern, Section<QuotaLimits>)>,
}

/// A table of the file.
#[derive(Debug, Default)]
pub struct Section<T> {
    pub rules: T,
    line: usize,
    keys: Vec<(String, usize)>,
}

impl<T> Section<T> {
    /// Returns the line of a key, or that of the table if it lacks the key.
    pub fn line_of(&self, key: &str) -> usize {
        let found = self.keys.iter().find(|(name, _)| name == key);
        found.map_or(self.line, |(_, line)| *line)
    }
}

/// The 1-based line of a mistake, and its description.
pub type Mistake = (usize, String);

impl RulesFile {
    /// Parses a file, or returns its mistakes in the order of their lines.
    pub fn parse(text: &str) -> Result<Self, Vec<Mistake>> {
        let text = &text.replace("\r\n", "\n").replace('\r', "\n");
        let mut parser = Parser {
            text,
            line_ends: text.match_indices('\n').map(|(at, _)| at).collect(),
            file: Self::default(),
            quotas: QuotaTable::default(),
            mistakes: Vec::new(),
        };
        match DeTable::parse(text) {
            Ok(table) => parser.document(table.get_ref()),
            Err(error) => parser.syntax_error(&error),
        }
        parser.mistakes.sort();
        match parser.mistakes.is_empty() {
            true => Ok(parser.file),
            false => Err(parser.mistakes),
        }
    }
}

struct Parser<'a> {
    text: &'a str,
    /// The offsets of the line feeds, because a file may have thousands of quotas.
    line_ends: Vec<usize>,
    file: RulesFile,
    /// The file's quotas so far, against which the next one is checked.
    quotas: QuotaTable,
    mistakes: Vec<Mistake>,
}

impl Parser<'_> {
    fn line(&self, span: &Range<usize>) -> usize {
        self.line_ends.partition_point(|end| *end < span.start) + 1
    }

    fn mistake(&mut self, line: usize, why: impl Into<String>) {
        self.mistakes.push((line, why.into()));
    }

    fn syntax_error(&mut self, error: &toml::de::Error) {
        let line = self.line(&error.span().unwrap_or_default());
        let source = self.text.lines().nth(line - 1).unwrap_or_default();
        let code = source.split('#').next().unwrap_or_default();
        let why = match code.chars().find(|letter| !letter.is_ascii()) {
            Some('“' | '”' | '„' | '‘' | '’') => {
                "replace the typographic quotes with \"".to_owned()
            }
            Some(letter) => format!("remove the character U+{:04X}", u32::from(letter)),
            None => format!(
                r#"{} (a rule looks like `retain_age = "30d"`)"#,
                error.message()
            ),
        };
        self.mistake(line, format!("not valid TOML: {why}"));
    }

    fn document(&mut self, table: &DeTable<'_>) {
        for (key, value) in table.iter() {
            let line = self.line(&key.span());
            match (&**key.get_ref(), value.get_ref()) {
                ("rule", DeValue::Array(rules)) => rules.iter().for_each(|rule| self.rule(rule)),
                ("rule", _) => {
                    self.mistake(line, "begin each rule with `[[rule]]`, in double brackets")
                }
                ("quota", DeValue::Array(all)) => all.iter().for_each(|quota| self.quota(quota)),
                ("quota", _) => self.mistake(
                    line,
                    "begin each quota with `[[quota]]`, in double brackets",
                ),
                ("defaults", DeValue::Table(table)) => self.defaults(table, line),
                ("create", value) => match value.as_str().and_then(CreatePolicy::parse) {
                    None => self.mistake(line, r#"`create` must be "on_use" or "explicit""#),
                    policy => self.file.create = policy,
                },
                (name, _) => {
                    let expected =
                        "the file has `[[rule]]`, `[[quota]]`, `[defaults]` and `create`";
                    self.mistake(line, format!("`{name}` is not expected here: {expected}"));
                }
            }
        }
    }

    fn rule(&mut self, rule: &Spanned<DeValue<'_>>) {
        let line = self.line(&rule.span());
        let DeValue::Table(table) = rule.get_ref() else {
            return self.mistake(line, "begin each rule with `[[rule]]`");
        };
        let section = self.section(table, line);
        let line = section.line_of("pattern");
        let Some(raw) = table.get("pattern").and_then(|raw| raw.get_ref().as_str()) else {
            return self.mistake(
                line,
                r#"a rule needs one pattern, such as `pattern = "chat.>"`"#,
            );
        };
        let pattern: TopicPattern = match raw.parse() {
            Ok(pattern) => pattern,
            Err(why) => return self.mistake(line, format!("the pattern `{raw}`: {why}")),
        };
        if let Some((_, first)) = self.file.rules.iter().find(|(other, _)| *other == pattern) {
            let first = first.line_of("pattern");
            return self.mistake(
                line,
                format!("`{pattern}` already has a rule, on line {first}"),
            );
        }
        if self.file.rules.len() == RuleTable::MAX_ROWS {
            self.mistake(
                line,
                format!("a cluster has at most {} rules", RuleTable::MAX_ROWS),
            );
        }
        self.file.rules.push((pattern, section));
    }

    fn quota(&mut self, quota: &Spanned<DeValue<'_>>) {
        let line = self.line(&quota.span());
        let DeValue::Table(table) = quota.get_ref() else {
            return self.mistake(line, "begin each quota with `[[quota]]`");
        };
        let section = self.limits(table, line);
        let line = section.line_of("pattern");
        let Some(raw) = table.get("pattern").and_then(|raw| raw.get_ref().as_str()) else {
            let why = r#"a quota needs one pattern, such as `pattern = "t.*.>"`"#;
            return self.mistake(line, why);
        };
        let pattern: TenantPattern = match raw.parse() {
            Ok(pattern) => pattern,
            Err(why) => return self.mistake(line, format!("the pattern `{raw}`: {why}")),
        };
        if let Some((_, first)) = self.file.quotas.iter().find(|(other, _)| *other == pattern) {
            let first = first.line_of("pattern");
            let why = format!("`{pattern}` already has a quota, on line {first}");
            return self.mistake(line, why);
        }
        let quota = Quota {
            pattern: pattern.clone(),
            limits: section.rules,
        };
        match self.quotas.put(quota) {
            Ok(()) => self.file.quotas.push((pattern, section)),
            Err(BadQuota::Limit(bad)) => {
                self.mistake(section.line_of(bad.resource.name()), bad.to_string());
            }
            Err(why @ (BadQuota::Nested(_) | BadQuota::Full)) => {
                self.mistake(line, why.to_string())
            }
        }
    }

    fn limits(&mut self, table: &DeTable<'_>, line: usize) -> Section<QuotaLimits> {
        let (mut rules, mut keys) = (QuotaLimits::default(), Vec::new());
        for (key, value) in table.iter() {
            let (name, line) = (&**key.get_ref(), self.line(&key.span()));
            keys.push((name.to_owned(), line));
            if name != "pattern"
                && let Err(why) = set_limit(&mut rules, name, &scalar(value.get_ref()))
            {
                self.mistake(line, why);
            }
        }
        Section { rules, line, keys }
    }

    fn defaults(&mut self, table: &DeTable<'_>, line: usize) {
        let mut section = self.section(table, line);
        let is_ephemeral = section.rules.rules.class.take() == Some(Class::Ephemeral);
        let misplaced = (section.rules.pattern_only_rule())
            .or(is_ephemeral.then_some("class"))
            .or(table.contains_key("pattern").then_some("pattern"));
        if let Some(key) = misplaced {
            self.mistake(
                section.line_of(key),
                format!("only a `[[rule]]` can have `{key}`"),
            );
        }
        let (rules, keys) = (section.rules.rules, section.keys);
        self.file.defaults = Section { rules, line, keys };
    }

    fn section(&mut self, table: &DeTable<'_>, line: usize) -> Section<PatternRules> {
        let (mut rules, mut keys) = (PatternRules::default(), Vec::new());
        for (key, value) in table.iter() {
            let (name, line) = (&**key.get_ref(), self.line(&key.span()));
            keys.push((name.to_owned(), line));
            if name == "create" {
                self.mistake(
                    line,
                    "`create` applies to all topics: move it above the first table",
                );
            } else if name != "pattern"
                && let Err(why) = set_rule(&mut rules, name, &scalar(value.get_ref()))
            {
                self.mistake(line, why);
            }
        }
        let rules = rules.normalized();
        let section = Section { rules, line, keys };
        if let Err(bad) = section.rules.check(PAYLOAD as u64) {
            self.mistake(section.line_of(bad.rule), bad.to_string());
        }
        section
    }
}

/// Converts text, a whole number or a boolean. Anything else becomes a value that no rule accepts.
fn scalar(value: &DeValue<'_>) -> Value {
    let number = value.as_integer();
    let number =
        number.and_then(|number| u64::from_str_radix(number.as_str(), number.radix()).ok());
    let text = value.as_str().map(Value::from);
    text.or(number.map(Value::from))
        .or(value.as_bool().map(Value::from))
        .unwrap_or(Value::Array(Vec::new()))
}

#[cfg(test)]
mod tests;
