//! `fanfare topic`: manages topics and their rules through the admin API.

pub mod apply;
mod change;
pub mod default_layer;
pub mod defaults;
pub mod delete_matching;
mod rates;
mod retention;

use std::time::Duration;

use fanfare_client::{Admin, Code, PatternRules, Spelled as _, TopicInfo, TopicRow};
use fanfare_core::name::{BadTopicName, TopicName, TopicPattern};
use fanfare_core::rule::{Class, CreatePolicy, Html, RuleLayer, Slow};
use serde_json::{Value, json};

use crate::args::{Rules, TopicCommand};
use crate::ask::count;
use crate::failure::{Failure, is_refusal, or_usage_error};
use crate::table::millis;
use crate::{connection, output, scan};
pub use change::{await_rules, describe_dropped, optional};

pub fn run(command: TopicCommand) -> Result<(), Failure> {
    match command {
        TopicCommand::List {
            pattern,
            rates,
            common,
        } => {
            let pattern = pattern.map(|raw| self::pattern(&raw)).transpose()?;
            let pattern = pattern.as_ref();
            connection::run_admin(&common.connection, async |machine, admin| match rates {
                Some(apart) => rates::list(&machine, &admin, pattern, apart, common.json).await,
                None => list(&admin, pattern, common.json).await,
            })
        }
        TopicCommand::Show { topic, common } => {
            let name = name(&topic)?;
            connection::run_admin(&common.connection, async |_, admin| {
                let row = admin.topic_row(&name).await?;
                output::result(common.json, info_json(&row), info_text(&row))
            })
        }
        TopicCommand::Create {
            topic,
            rules,
            common,
        } => {
            let name = name(&topic)?;
            connection::run_admin(&common.connection, async |_, admin| {
                // Creating a topic that exists with the same rules succeeds with the same response,
                // so check first.
                let there = admin.topic(&name).await.is_ok();
                let made = admin.create(&name, &layer(&rules)).await;
                if matches!(&made, Err(error) if is_refusal(error, Code::TopicExists)) {
                    output::note(&format!("to change its rules: fanfare topic set {name} …"));
                }
                let made = made?;
                retention::warn(&layer(&rules), &made.rules);
                output::line(&self::made(made, !there, common.json))
            })
        }
        TopicCommand::Set {
            pattern,
            rules,
            forget_after,
            retain_last,
            max_payload,
            push_after,
            yes,
            common,
        } => {
            let pattern = self::pattern(&pattern)?;
            let mut rules = PatternRules::new(layer(&rules), forget_after);
            (rules.retain_last, rules.max_payload) = (retain_last, max_payload);
            rules.push_after = push_after;
            if rules == PatternRules::default() {
                let why = "name at least one rule, such as --retain-age 24h; `fanfare topic rules --forget` deletes \
                           rules";
                return Err(Failure::Usage(why.to_owned()));
            }
            connection::run_admin(&common.connection, async |_, admin| {
                change::set(&admin, &pattern, &rules, yes, common.json).await
            })
        }
        TopicCommand::Apply {
            file,
            options,
            common,
        } => {
            let source = apply::Source::read(&file)?;
            connection::run_admin(&common.connection, async |machine, admin| {
                apply::run(&scan::client(machine, admin), &source, options, common.json).await
            })
        }
        TopicCommand::Policy { policy, common } => {
            connection::run_admin(&common.connection, async |_, admin| {
                let policy = match policy.as_deref().and_then(CreatePolicy::parse) {
                    Some(new) => admin.set_create_policy(new).await.map(|()| new)?,
                    None => admin.create_policy().await?,
                };
                output::result(
                    common.json,
                    json!({ "create": policy.as_str() }),
                    policy.as_str(),
                )
            })
        }
        TopicCommand::Defaults { rules, yes, common } => {
            connection::run_admin(&common.connection, async |_, admin| {
                defaults::run(&admin, &layer(&rules), yes, common.json).await
            })
        }
        TopicCommand::Rules {
            forget,
            yes,
            common,
        } => {
            let forget = forget.map(|raw| self::pattern(&raw)).transpose()?;
            connection::run_admin(&common.connection, async |_, admin| match &forget {
                Some(pattern) => change::forget(&admin, pattern, yes, common.json).await,
                None => print_rules(&admin.patterns().await?, common.json),
            })
        }
        TopicCommand::Delete { topic, yes, common } if topic.contains(['*', '>']) => {
            let pattern = pattern(&topic)?;
            connection::run_admin(&common.connection, async |machine, admin| {
                let client = scan::client(machine, admin);
                delete_matching::run(&client, &pattern, yes, common.json).await
            })
        }
        TopicCommand::Delete { topic, yes, common } => {
            let name = name(&topic)?;
            connection::run_admin(&common.connection, async |_, admin| {
                change::delete(&admin, &name, yes, common.json).await
            })
        }
    }
}

pub fn name(raw: &str) -> Result<TopicName, Failure> {
    let name = raw.parse().map_err(|bad: BadTopicName| bad.explain(raw));
    or_usage_error(&format!("TOPIC `{raw}`"), name)
}

pub fn pattern(raw: &str) -> Result<TopicPattern, Failure> {
    or_usage_error(&format!("PATTERN `{raw}`"), raw.parse())
}

const SLOW: [(&str, Slow); 2] = [("catch_up", Slow::CatchUp), ("conflate", Slow::Conflate)];
const HTML: [(&str, Html); 2] = [("escape", Html::Escape), ("verbatim", Html::Verbatim)];

fn from_keyword<T>(word: &str, words: [(&str, T); 2]) -> Option<T> {
    let mut words = words.into_iter();
    words.find(|row| row.0 == word).map(|row| row.1)
}

fn to_keyword<T: PartialEq>(value: &T, words: [(&'static str, T); 2]) -> Option<&'static str> {
    let mut words = words.into_iter();
    words.find(|row| row.1 == *value).map(|row| row.0)
}

/// Converts the rule flags into a rule layer. Clap has already validated the keywords.
pub fn layer(rules: &Rules) -> RuleLayer {
    RuleLayer {
        class: rules.class.as_deref().and_then(Class::spelled),
        retain_count: rules.retain_count,
        retain_bytes: rules.retain_bytes,
        retain_age: rules.retain_age,
        slow: rules
            .slow
            .as_deref()
            .and_then(|word| from_keyword(word, SLOW)),
        slow_lag: rules.slow_lag,
        dedup_age: rules.dedup_age,
        html: rules
            .html
            .as_deref()
            .and_then(|word| from_keyword(word, HTML)),
    }
}

/// Calls `visit` with each topic that matches the pattern, in the order of their names.
async fn for_each_topic(
    admin: &Admin,
    pattern: Option<&TopicPattern>,
    mut visit: impl FnMut(TopicRow) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut token = Some(String::new());
    while let Some(page) = token {
        let (topics, next) = admin.topic_rows(pattern, &page).await?;
        topics.into_iter().try_for_each(&mut visit)?;
        token = next;
    }
    Ok(())
}

async fn list(admin: &Admin, pattern: Option<&TopicPattern>, json: bool) -> Result<(), Failure> {
    let row = |class: &str, start: &str, head: &str, bytes: &str, topic: &str| {
        format!("{class:<10} {start:>18} {head:>18} {bytes:>10}  {topic}")
    };
    let mut headed = json;
    let print = |topic: TopicRow| {
        if !std::mem::replace(&mut headed, true) {
            output::line(&row("CLASS", "START", "HEAD", "BYTES", "TOPIC"))?;
        }
        let info = &topic.info;
        let text = row(
            info.class.spelling(),
            &info.start.to_string(),
            &info.head.to_string(),
            &info.bytes.to_string(),
            info.name.as_str(),
        );
        output::result(json, info_json(&topic), text)
    };
    for_each_topic(admin, pattern, print).await
}

fn print_rules(rules: &[(TopicPattern, PatternRules)], json: bool) -> Result<(), Failure> {
    if rules.is_empty() && !json {
        return output::line("no rules: all topics use the defaults");
    }
    output::lines(rules.iter().map(|(of, rules)| rule(of, rules, json)))
}

/// Formats the rules of a pattern on one line.
fn rule(pattern: &TopicPattern, rules: &PatternRules, json: bool) -> String {
    match json {
        true => json!({ "pattern": pattern.as_str(), "rules": rules_json(rules) }).to_string(),
        false => format!("{pattern}: {rules}"),
    }
}

/// Formats the result of `create`.
fn made(info: TopicInfo, new: bool, json: bool) -> String {
    if json {
        let mut line = info_json(&info.into());
        line["created"] = json!(new);
        return line.to_string();
    }
    let done = if new { "created" } else { "already exists" };
    format!(
        "{} {done}, {} {}",
        info.name,
        info.class.spelling(),
        info.head
    )
}

fn info_text(row: &TopicRow) -> String {
    let info = &row.info;
    let mut text = format!(
        "topic  {}\nclass  {}\nepoch  {}\nstart  {}\nhead   {}\nbytes  {}\nrules  {}",
        info.name,
        info.class.spelling(),
        info.epoch.0,
        info.start,
        info.head,
        info.bytes,
        row.effective_rules()
    );
    if row.own != RuleLayer::default() {
        let own = PatternRules::from(row.own.clone());
        text.push_str(&format!("\nown    {own} (overrides the rules of patterns)"));
    }
    if let Some(unused) = row.forgotten {
        text.push_str(&format!(
            "\nstate  forgotten: no message for {}. It is no longer listed; the next message brings it back, \
             after {}",
            format_rounded(unused),
            info.head
        ));
    }
    text
}

/// Formats a duration in a single unit, rounded down.
fn format_rounded(time: Duration) -> String {
    match time.as_secs() {
        seconds if seconds < 120 => count(seconds, "second"),
        seconds if seconds < 7_200 => count(seconds / 60, "minute"),
        seconds if seconds < 172_800 => count(seconds / 3_600, "hour"),
        seconds => count(seconds / 86_400, "day"),
    }
}

fn info_json(row: &TopicRow) -> Value {
    let info = &row.info;
    json!({
        "name": info.name.as_str(),
        "class": info.class.spelling(),
        "epoch": info.epoch.0,
        "start": info.start.to_string(),
        "head": info.head.to_string(),
        "bytes": info.bytes,
        "rules": rules_json(&row.effective_rules()),
        "own": rules_json(&PatternRules::from(row.own.clone())),
        "forgotten_ms": row.forgotten.map(millis),
    })
}

/// Converts rules to a JSON object.
pub fn rules_json(pattern: &PatternRules) -> Value {
    let rules = &pattern.rules;
    let mut all = json!({
        "class": rules.class.map(Class::spelling),
        "retain_count": rules.retain_count,
        "retain_bytes": rules.retain_bytes,
        "retain_age_ms": rules.retain_age.map(millis),
        "slow": rules.slow.as_ref().and_then(|slow| to_keyword(slow, SLOW)),
        "slow_lag": rules.slow_lag,
        "dedup_age_ms": rules.dedup_age.map(millis),
        "html": rules.html.as_ref().and_then(|html| to_keyword(html, HTML)),
        "forget_after_ms": pattern.forget_after.map(millis),
        "retain_last": pattern.retain_last,
        "max_payload": pattern.max_payload,
        "push_after_ms": pattern.push_delay().map(millis),
    });
    if let Some(members) = all.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_shown_as_they_are_typed() {
        let typed = Rules {
            class: Some("ephemeral".to_owned()),
            retain_age: Some(Duration::from_secs(86_400)),
            slow: Some("conflate".to_owned()),
            html: Some("verbatim".to_owned()),
            ..Rules::default()
        };
        let rules = PatternRules::new(layer(&typed), Some(Duration::from_secs(604_800)));
        assert_eq!(
            rules_json(&rules).to_string(),
            r#"{"class":"ephemeral","forget_after_ms":604800000,"html":"verbatim","retain_age_ms":86400000,"slow":"conflate"}"#
        );
    }
}
