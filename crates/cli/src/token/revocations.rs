//! `fanfare token revoke` and `fanfare token revocation`: manages the revocations that the cluster
//! stores.

use std::time::Duration;

use fanfare_client::{
    Admin, NewRevocation, Revocation, RevocationQuery, RevocationRow, TenantName, TenantRevocation,
};
use fanfare_core::credential::CLOCK_TOLERANCE_MS;
use fanfare_core::millis;
use fanfare_host::{Clock as _, RealClock};
use fanfare_server::admin_json;
use serde_json::{Value, json};

use crate::args::{CommonArgs, RevocationCommand};
use crate::connection::run_admin;
use crate::failure::Failure;
use crate::output;
use crate::table::{age, sanitize, time};

/// The subject of any tenant fits into this.
const MAX_SHOWN_SUBJECT: usize = 264;

/// Runs `fanfare token revoke`.
pub fn revoke(request: &NewRevocation, common: &CommonArgs) -> Result<(), Failure> {
    check_duration(request.duration)?;
    run_admin(&common.connection, async |_, admin| {
        let revocation = admin.revoke(request).await?;
        let subject = sanitize(&request.subject, 128);
        let json = json!({ "subject": request.subject });
        report(revocation, &subject, json, common.json).await?;
        // The tokens are revoked, so a failure to list the keys must not fail the command.
        let keys = admin.keys().await.unwrap_or_default();
        if keys.iter().any(|key| key.name == request.subject) {
            output::note(&format!(
                "warning: the API key {subject} is still valid, because this revokes only tokens. To \
                 revoke the key, run `fanfare token key revoke {subject}`"
            ));
        }
        check_end(revocation, request.duration)
    })
}

/// Runs `fanfare token revoke --tenant`.
pub fn revoke_tenant(request: &TenantRevocation, common: &CommonArgs) -> Result<(), Failure> {
    check_duration(request.duration)?;
    run_admin(&common.connection, async |_, admin| {
        let (tenant, revocation) = (&request.tenant, admin.revoke_tenant(request).await?);
        let json = json!({ "tenant": tenant.as_str() });
        report(
            revocation,
            &format!("the tenant {tenant}"),
            json,
            common.json,
        )
        .await?;
        warn_of_empty_tenant(&admin, tenant).await;
        warn_of_tenant_keys(&admin, tenant).await;
        check_end(revocation, request.duration)
    })
}

/// Warns if a tenant has no topics, because a quota such as `t.*.>` also declares misspelled ones.
pub async fn warn_of_empty_tenant(admin: &Admin, tenant: &TenantName) {
    let mut next = Some(String::new());
    while let Some(token) = next {
        match admin.topic_rows(Some(tenant.topics()), &token).await {
            Ok((rows, following)) if rows.is_empty() => next = following,
            Ok(_) | Err(_) => return,
        }
    }
    let siblings = match tenant.to_string().rsplit_once('.') {
        Some((parent, _)) => format!(" '{parent}.*.>'"),
        None => String::new(),
    };
    output::note(&format!(
        "warning: {tenant} has no topics. Check its spelling and case with `fanfare usage{siblings}`"
    ));
}

/// Names the API keys with a grant below a tenant, which its revocation does not end.
pub async fn warn_of_tenant_keys(admin: &Admin, tenant: &TenantName) {
    for key in admin.keys().await.unwrap_or_default() {
        let lists = [
            &key.subscribe,
            &key.publish,
            &key.history,
            &key.presence,
            &key.delete,
        ];
        let mut patterns = lists.into_iter().flatten();
        if patterns.any(|pattern| tenant.topics().covers(pattern)) {
            output::note(&format!(
                "warning: the API key {0} has a grant for {tenant}, and is still valid. To revoke it, run \
                 `fanfare token key revoke {0}`",
                key.name
            ));
        }
    }
}

fn check_duration(duration: Option<Duration>) -> Result<(), Failure> {
    if duration.is_some_and(|time| time.as_secs() < 10) {
        return Err(Failure::Usage("--for: must be at least 10s".to_owned()));
    }
    Ok(())
}

/// Prints a revocation once new tokens are valid again. `json` names the subject or the tenant.
async fn report(
    revocation: Revocation,
    whose: &str,
    mut json: Value,
    is_json: bool,
) -> Result<(), Failure> {
    let (revoked_ms, clock) = (revocation.revoked_ms, RealClock::new());
    let local_ms = clock.wall_ms();
    clock.sleep(until_valid_again(revoked_ms, local_ms)).await;
    json["revoked_ms"] = revoked_ms.into();
    let mut text = format!(
        "revoked: tokens of {whose} issued until {}",
        time(revoked_ms)
    );
    if let Some(ends_ms) = revocation.ends_ms {
        json["ends_ms"] = ends_ms.into();
        text.push_str(&format!(
            "; those without `iat` are accepted from {}",
            time(ends_ms)
        ));
    }
    output::result(is_json, json, text)?;
    let offset = revoked_ms.abs_diff(local_ms);
    if offset > CLOCK_TOLERANCE_MS {
        output::note(&format!(
            "the node's clock differs from this machine's by {}: once both are right, check the date \
             with `fanfare token revocation list`",
            age(Duration::from_millis(offset))
        ));
    }
    Ok(())
}

/// Compares the end of a revocation with `--for`.
fn check_end(revocation: Revocation, duration: Option<Duration>) -> Result<(), Failure> {
    let Some(asked) = duration else {
        return Ok(());
    };
    let Some(end) = revocation.ends_ms else {
        let why = "--for: this node does not support it, so the revocation is not limited. Upgrade \
                   all nodes, run `fanfare cluster upgrade`, then `fanfare token revocation lift`";
        return Err(Failure::Unsuccessful(why.to_owned()));
    };
    if end > revocation.revoked_ms.saturating_add(millis(asked)) {
        output::note(
            "an earlier revocation lasts longer than --for: `fanfare token revocation lift` ends it",
        );
    }
    Ok(())
}

pub fn run(command: RevocationCommand) -> Result<(), Failure> {
    let subject_of = |tenant: Option<TenantName>| tenant.as_ref().map(TenantName::subject);
    match command {
        RevocationCommand::List {
            subject,
            tenant,
            common,
        } => list(subject.or(subject_of(tenant)).as_deref(), &common),
        RevocationCommand::Lift {
            subject,
            tenant,
            common,
        } => lift(&subject.or(subject_of(tenant)).unwrap_or_default(), &common),
    }
}

fn lift(subject: &str, common: &CommonArgs) -> Result<(), Failure> {
    run_admin(&common.connection, async |_, admin| {
        let lifted = admin.lift_revocation(subject).await?;
        let shown = match TenantName::from_subject(subject) {
            Some(tenant) => format!("the tenant {tenant}"),
            None => sanitize(subject, 128),
        };
        let text = if lifted {
            format!("lifted: tokens of {shown} are valid again")
        } else {
            format!("{shown} has no revocation")
        };
        output::result(
            common.json,
            admin_json::lifted_revocation(subject, lifted),
            text,
        )
    })
}

fn list(subject: Option<&str>, common: &CommonArgs) -> Result<(), Failure> {
    run_admin(&common.connection, async |_, admin| {
        let (mut query, mut all) = (RevocationQuery::default(), Vec::new());
        query.subject = subject.map(str::to_owned);
        loop {
            let page = admin.revocations(&query).await?;
            query.after = page.revocations.last().map(|row| row.subject.clone());
            all.extend(page.revocations);
            if !page.more {
                break;
            }
        }
        if common.json {
            return output::lines(all.iter().map(admin_json::revocation));
        }
        if all.is_empty() {
            output::note("there are no such revocations");
            return Ok(());
        }
        let now = RealClock::new().wall_ms();
        let rows = Vec::from_iter(all.iter().map(|row| cells(row, now)));
        output::table("SUBJECT|REVOKED|TOKENS WITHOUT IAT", &rows)
    })
}

fn cells(row: &RevocationRow, now: u64) -> [String; 3] {
    let mut revoked = time(row.revoked_ms);
    if row.revoked_ms > now.saturating_add(CLOCK_TOLERANCE_MS) {
        revoked.push_str(" (in the future)");
    }
    let mut untimed = if row.ends_ms > now {
        format!("refused until {}", time(row.ends_ms))
    } else {
        "accepted".to_owned()
    };
    if !row.limited {
        untimed.push_str("; always refused without exp");
    }
    [sanitize(&row.subject, MAX_SHOWN_SUBJECT), revoked, untimed]
}

/// Returns the time until the second of a revocation is over, both on the node and on this machine,
/// either of which may issue the next token. The wait is capped in case the local clock is far
/// behind.
fn until_valid_again(revoked_ms: u64, local_ms: u64) -> Duration {
    const MAX_WAIT: Duration = Duration::from_secs(11);
    let next_second_ms = (revoked_ms / 1_000 + 1) * 1_000;
    Duration::from_millis(next_second_ms - revoked_ms.min(local_ms)).min(MAX_WAIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revoke_waits_for_the_next_second_of_the_slower_clock() {
        let wait = |local_ms| until_valid_again(60_300, local_ms).as_millis();
        assert_eq!(
            [65_000, 60_300, 58_000, 0].map(wait),
            [700, 700, 3_000, 11_000]
        );
    }
}
