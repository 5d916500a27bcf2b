//! `fanfare push`: lists and removes the devices that receive push notifications.

mod silence;

use std::time::Duration;

use fanfare_client::{Admin, AdminError, DeviceQuery, DeviceRow, TopicName, parse_start};
use fanfare_core::millis;
use fanfare_core::push::device::DeviceId;
use fanfare_core::seek::StartAt;
use fanfare_host::{Clock as _, RealClock};
use fanfare_server::admin_json;
use serde_json::json;

use crate::args::{DeviceSelection, PushCommand, duration};
use crate::ask::{self, count};
use crate::connection::run_admin;
use crate::failure::{Failure, or_usage_error};
use crate::missing::MissingShards;
use crate::table::{age, optional, or_dash, sanitize};
use crate::{output, token};

const INCOMPLETE: &str = "the list is incomplete";

pub fn run(command: &PushCommand) -> Result<(), Failure> {
    match command {
        PushCommand::Devices { selection, common } => {
            let query = query(selection)?;
            run_admin(&common.connection, async |_, admin| {
                list(&admin, &query, common.json).await
            })
        }
        PushCommand::Status { common } => run_admin(&common.connection, async |_, admin| {
            silence::status(&admin, common.json).await
        }),
        PushCommand::Release { yes, common } => run_admin(&common.connection, async |_, admin| {
            silence::release(&admin, *yes, common.json).await
        }),
        PushCommand::Remove {
            selection,
            yes,
            common,
        } => {
            let query = query(selection)?;
            if let Some(warning) = future_warning(query.before_ms, RealClock::new().wall_ms()) {
                output::note(&warning);
            }
            run_admin(&common.connection, async |_, admin| {
                confirm(&admin, &query, *yes).await?;
                remove(&admin, query, common.json).await
            })
        }
    }
}

fn query(selection: &DeviceSelection) -> Result<DeviceQuery, Failure> {
    let mut query = DeviceQuery::default();
    query.allow_partial = true;
    query.subject.clone_from(&selection.subject);
    if let Some(id) = &selection.device {
        let id = or_usage_error("--device", id.trim().parse::<DeviceId>())?;
        query.device = Some(id.to_string());
    }
    query.topics = token::patterns("--topic", &selection.topic)?;
    // Without patterns all topics would be selected, for example if two variables are empty.
    if query.topics.is_empty() && !selection.topic.is_empty() {
        return Err(Failure::Usage("--topic needs a pattern".to_owned()));
    }
    if let Some(text) = &selection.before {
        let before_ms = parse_before(text.trim(), RealClock::new().wall_ms());
        query.before_ms = Some(or_usage_error("--before", before_ms)?);
    }
    Ok(query)
}

fn parse_before(text: &str, now_ms: u64) -> Result<u64, &'static str> {
    if text == "now" {
        return Ok(now_ms);
    }
    if let Ok(StartAt::Time(wall_ms)) = parse_start(&format!("time:{text}")) {
        return Ok(wall_ms);
    }
    let age = duration(text).map_err(|_| {
        "must be `now`, an age such as 90d, or a time with its offset such as 2026-03-01T10:15:00Z"
    })?;
    Ok(now_ms.saturating_sub(millis(age)))
}

/// Returns a warning if `--before` is in the future, which is usually a wrong year or offset.
fn future_warning(before_ms: Option<u64>, now_ms: u64) -> Option<String> {
    let ahead_ms = before_ms?.checked_sub(now_ms).filter(|ms| *ms >= 1_000)?;
    Some(format!(
        "warning: --before is {} in the future, so it also selects the newest registrations",
        age(Duration::from_millis(ahead_ms))
    ))
}

/// Returns the subject of a query that has no other condition.
fn only_subject(query: &DeviceQuery) -> Option<&str> {
    let has_others =
        query.device.is_some() || !query.topics.is_empty() || query.before_ms.is_some();
    query.subject.as_deref().filter(|_| !has_others)
}

/// Passes the selected devices to `take`, a page at a time.
async fn find(
    admin: &Admin,
    query: &DeviceQuery,
    mut take: impl FnMut(Vec<DeviceRow>, &MissingShards) -> Result<(), Failure>,
) -> Result<MissingShards, Failure> {
    let (mut query, mut missing) = (query.clone(), MissingShards::default());
    loop {
        let page = match (admin.find_devices(&query).await, only_subject(&query)) {
            // The other call also works below feature level 11.
            (Err(AdminError::Refused(why)), Some(subject))
                if why.problem.retry_after_ms.is_none() && query.page_token.is_none() =>
            {
                take(admin.devices(subject).await?, &missing)?;
                return Ok(missing);
            }
            (page, _) => page?,
        };
        missing.add(page.missing_shards);
        take(page.devices, &missing)?;
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            return Ok(missing);
        }
    }
}

async fn list(admin: &Admin, query: &DeviceQuery, is_json: bool) -> Result<(), Failure> {
    let registered = |row: &DeviceRow| row.registered_ms.map(admin_json::time);
    if is_json {
        let line = |row: &DeviceRow| {
            json!({
                "id": row.id, "kind": row.kind, "topics": topics(row), "last_error": row.last_error,
                "subject": row.subject, "registered": registered(row),
            })
        };
        let print = |page: Vec<DeviceRow>, missing: &MissingShards| {
            output::lines(page.iter().map(|row| missing.mark(line(row))))
        };
        return find(admin, query, print).await?.require_none(INCOMPLETE);
    }
    let cells = |row: &DeviceRow| {
        [
            row.id.clone(),
            row.kind.clone(),
            sanitize(&topics(row).join(" "), 80),
            optional(
                Some(row.subject.as_str()).filter(|name| !name.is_empty()),
                128,
            ),
            or_dash(registered(row)),
            optional(row.last_error.as_deref(), 200),
        ]
    };
    let mut rows = Vec::new();
    let collect = |page: Vec<DeviceRow>, _: &MissingShards| {
        rows.extend(page.iter().map(cells));
        Ok(())
    };
    let missing = find(admin, query, collect).await?;
    if !rows.is_empty() {
        output::table("ID|KIND|TOPICS|SUBJECT|REGISTERED|LAST ERROR", &rows)?;
        return missing.require_none(INCOMPLETE);
    }
    missing.require_none(INCOMPLETE)?;
    output::note(if only_subject(query).is_some() {
        "this subject has no devices. Those that were registered without a token have the subject ''"
    } else {
        "no device matches"
    });
    Ok(())
}

async fn confirm(admin: &Admin, query: &DeviceQuery, yes: bool) -> Result<(), Failure> {
    let is_bulk = query.subject.is_none() && query.device.is_none();
    if yes || !(is_bulk || ask::is_interactive(yes)) {
        return Ok(());
    }
    let mut devices = 0;
    let add = |page: Vec<DeviceRow>, _: &MissingShards| {
        devices += page.len() as u64;
        Ok(())
    };
    let missing = find(admin, query, add).await?;
    if devices == 0 && missing.is_empty() {
        return Ok(());
    }
    let act = format!("this removes {}", describe(query, devices));
    ask::require_confirmation(&act).await
}

async fn remove(admin: &Admin, mut query: DeviceQuery, is_json: bool) -> Result<(), Failure> {
    let (mut devices, mut missing) = (0, MissingShards::default());
    loop {
        let page = admin.remove_devices(&query).await.inspect_err(|_| {
            if devices > 0 {
                let done = describe(&query, devices);
                output::note(&format!("removed only {done}: run this again"));
            }
        })?;
        devices += page.devices.len() as u64;
        missing.add(page.missing_shards);
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            let text = format!("removed {}", describe(&query, devices));
            output::result(is_json, missing.mark(json!({ "removed": devices })), text)?;
            return missing.require_none("registrations may be left");
        }
    }
}

fn describe(query: &DeviceQuery, devices: u64) -> String {
    let devices = count(devices, "device");
    if query.topics.is_empty() {
        return devices;
    }
    format!("the matching topics from {devices}")
}

fn topics(row: &DeviceRow) -> Vec<&str> {
    row.topics.iter().map(TopicName::as_str).collect()
}

#[test]
fn a_time_is_now_an_age_or_a_date_with_an_offset() {
    let parse = |text| parse_before(text, 100_000).ok();
    assert_eq!(parse("now"), Some(100_000));
    assert_eq!(parse("1m"), Some(40_000));
    assert_eq!(parse("90d"), Some(0));
    assert_eq!(parse("1970-01-01T01:00:07+01:00"), Some(7_000));
    assert_eq!(["", "2026", "2026-03-01", "soon"].map(parse), [None; 4]);
}

#[test]
fn only_a_time_in_the_future_is_a_warning() {
    let warning = |before_ms| future_warning(before_ms, 100_000);
    assert_eq!(
        [None, Some(0), Some(100_000)].map(warning),
        [None, None, None]
    );
    assert!(
        warning(Some(700_000))
            .unwrap()
            .contains("10m in the future")
    );
}
