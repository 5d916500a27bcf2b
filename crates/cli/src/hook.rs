//! `fanfare hook`: manages the webhooks that the cluster stores.

use std::time::Duration;

use fanfare_client::{
    Admin, BlockedTopic, HookList, HookRetention, HookRow, HookSecret, HookStamp, HookUpdate,
    NewHook, TopicPattern,
};
use fanfare_core::rule;
use fanfare_server::admin_json;
use serde_json::json;

use crate::args::{CommonArgs, CreateHook, HookCommand, NamedHook};
use crate::ask::{self, count};
use crate::connection::run_admin;
use crate::failure::Failure;
use crate::missing::MissingShards;
use crate::table::{age, author, or_dash, sanitize};
use crate::{output, token};

/// The number of retention rules that `create` prints.
const MAX_RULES: usize = 20;

pub fn run(command: &HookCommand) -> Result<(), Failure> {
    match command {
        HookCommand::Create(args) => create(args),
        HookCommand::List(common) => run_admin(&common.connection, async |_, admin| {
            print_list(&admin.hooks().await?, common.json)
        }),
        HookCommand::Set {
            name,
            endpoint,
            limits,
            common,
        } => {
            let mut change = HookUpdate::new(name);
            change.url = endpoint.as_ref().map(|url| url.trim().to_owned());
            (change.batch, change.parallel) = (limits.batch, limits.parallel);
            update(&change, common, "changed")
        }
        HookCommand::Pause(hook) => set_paused(hook, true, "paused"),
        HookCommand::Resume(hook) => set_paused(hook, false, "resumed"),
        HookCommand::Rotate(NamedHook { name, common }) => {
            run_admin(&common.connection, async |_, admin| {
                print_secret(&admin.rotate_hook(name).await?, common.json)?;
                output::note("the previous secret also signs for the next 24 hours");
                Ok(())
            })
        }
        HookCommand::Delete { hook, yes } => delete(hook, *yes),
    }
}

fn create(args: &CreateHook) -> Result<(), Failure> {
    let mut hook = NewHook::new(&args.name, args.endpoint.trim());
    hook.topics = token::patterns("--topic", &args.topic)?;
    hook.ends = token::patterns("--ends", &args.ends)?;
    hook.presence = token::patterns("--presence", &args.presence)?;
    (hook.batch, hook.parallel) = (args.limits.batch, args.limits.parallel);
    run_admin(&args.common.connection, async |_, admin| {
        let created = admin.create_hook(&hook).await?;
        print_secret(&created, args.common.json)?;
        output::note(
            "the hook survives an outage without a gap for as long as its topics keep messages:",
        );
        for rule in created.retention.iter().take(MAX_RULES) {
            output::note(&describe_retention(rule));
        }
        if created.retention.len() > MAX_RULES {
            output::note("  `fanfare topic rules` shows the other patterns");
        }
        warn_of_endless(&admin, &hook.ends).await;
        Ok(())
    })
}

/// Warns of the patterns of `--ends` whose topics cannot end, for which the hook would stay silent.
async fn warn_of_endless(admin: &Admin, ends: &[TopicPattern]) {
    if ends.is_empty() {
        return;
    }
    // The hook exists by now, so a failure here must not fail the command.
    let Ok(mut ruled) = admin.patterns().await else {
        return;
    };
    ruled.retain(|(_, rules)| rules.end_delay().is_some());
    for pattern in ends {
        if !ruled.iter().any(|(other, _)| other.overlaps(pattern)) {
            output::note(&format!(
                "warning: no topic of `{pattern}` can end yet: run `fanfare topic set '{pattern}' --end-after 30s`"
            ));
        }
    }
}

fn describe_retention(rule: &HookRetention) -> String {
    let pattern = &rule.pattern;
    let (age, bytes) = (rule::age(rule.age), rule::size(rule.bytes));
    let messages = count(rule.count, "message");
    if rule.ephemeral {
        format!("  {pattern}: ephemeral, so nothing is delivered")
    } else if rule.presence {
        format!("  presence in {pattern}: {age}, up to {messages} per room")
    } else {
        format!("  {pattern}: {age}, up to {messages} or {bytes} per topic")
    }
}

fn print_secret(
    HookSecret { name, secret, .. }: &HookSecret,
    is_json: bool,
) -> Result<(), Failure> {
    output::result(is_json, json!({ "name": name, "secret": secret }), secret)?;
    output::note("store the secret now: it cannot be shown again");
    Ok(())
}

fn set_paused(hook: &NamedHook, paused: bool, done: &str) -> Result<(), Failure> {
    let mut change = HookUpdate::new(&hook.name);
    change.paused = Some(paused);
    update(&change, &hook.common, done)
}

fn update(change: &HookUpdate, common: &CommonArgs, done: &str) -> Result<(), Failure> {
    run_admin(&common.connection, async |_, admin| {
        admin.update_hook(change).await?;
        print_done(&change.name, done, common.json)
    })
}

fn delete(NamedHook { name, common }: &NamedHook, yes: bool) -> Result<(), Failure> {
    run_admin(&common.connection, async |_, admin| {
        if ask::is_interactive(yes)
            && let Some(hook) = admin
                .hooks()
                .await?
                .hooks
                .iter()
                .find(|hook| hook.name == *name)
        {
            let backlog = count(hook.lag, "undelivered message");
            ask::confirm(
                &format!("this deletes the hook {name}, which has {backlog}"),
                yes,
            )
            .await?;
        }
        admin.delete_hook(name).await?;
        print_done(name, "deleted", common.json)
    })
}

fn print_done(name: &str, done: &str, is_json: bool) -> Result<(), Failure> {
    let json = json!({ "name": name, done: true });
    output::result(is_json, json, format!("{name} is {done}"))
}

fn print_list(list: &HookList, is_json: bool) -> Result<(), Failure> {
    let missing = MissingShards::from_iter(list.missing_shards.iter().copied());
    if is_json {
        let lines = list.hooks.iter().map(admin_json::hook);
        output::lines(lines.map(|line| missing.mark(line)))?;
    } else if list.hooks.is_empty() {
        output::note("there are no hooks yet: `fanfare hook create --help`");
    } else {
        let rows: Vec<_> = list.hooks.iter().map(cells).collect();
        output::table("NAME|STATE|LAG|OLDEST|MISSED|BATCH|PARALLEL", &rows)?;
        output::lines(list.hooks.iter().flat_map(details))?;
    }
    missing.require_none("lags and errors are incomplete")
}

fn cells(hook: &HookRow) -> [String; 7] {
    [
        hook.name.clone(),
        hook.state.as_str().to_owned(),
        hook.lag.to_string(),
        or_dash((hook.lag > 0).then(|| age(Duration::from_millis(hook.oldest_ms)))),
        hook.missed.to_string(),
        hook.batch.to_string(),
        hook.parallel.to_string(),
    ]
}

/// Returns the lines below the table, with the values that are too long for a column.
fn details(hook: &HookRow) -> Vec<String> {
    let rooms = hook.presence.iter().map(|room| format!("presence {room}"));
    let ends = hook.ends.iter().map(|pattern| format!("ends {pattern}"));
    let topics = hook.topics.iter().map(ToString::to_string);
    let patterns = Vec::from_iter(topics.chain(ends).chain(rooms));
    let url = Some(&hook.url).filter(|url| !url.is_empty());
    let error = hook.last_error.as_ref();
    let blocked = BlockedTopic::describe(&hook.blocked, hook.blocked_topics);
    let values = [
        ("receives", Some(patterns.join(", "))),
        ("URL", url.map(|url| sanitize(url, 200))),
        ("last error", error.map(|error| sanitize(error, 200))),
        ("blocked at", blocked),
        ("created", hook.made.as_ref().map(describe_stamp)),
        ("changed", hook.changed.as_ref().map(describe_stamp)),
    ];
    let line = |(name, value): (&str, Option<String>)| Some(format!("  {name:<10}  {}", value?));
    let mut lines = vec![String::new(), hook.name.clone()];
    lines.extend(values.into_iter().filter_map(line));
    lines
}

fn describe_stamp(HookStamp { wall_ms, by }: &HookStamp) -> String {
    format!("{} by {}", admin_json::time(*wall_ms), author(Some(by)))
}

#[test]
fn the_details_omit_absent_values_and_count_the_topics_that_they_do_not_name() {
    use fanfare_core::hook::{Hook, HookFilter};
    use fanfare_core::secret::Secret;

    let filter = HookFilter {
        topics: vec!["orders.>".parse().unwrap()],
        presence: vec!["hall".parse().unwrap()],
        ends: vec!["run.>".parse().unwrap()],
    };
    let url = "https://shop.example/hook".to_owned();
    let hook = Hook::new("shop".to_owned(), url, filter, Secret::default());
    let mut row = HookRow::from((&hook, None));
    row.blocked_topics = 5;
    row.blocked.push(BlockedTopic {
        topic: "orders.7".parse().unwrap(),
        position: fanfare_client::Position::new(9, 42),
        failing_ms: 1,
        error: "400".to_owned(),
    });
    let text = "
shop
  receives    orders.>, ends run.>, presence hall
  URL         https://shop.example/hook
  blocked at  orders.7 9-42 and 4 more";
    assert_eq!(details(&row).join("\n"), text);
}
