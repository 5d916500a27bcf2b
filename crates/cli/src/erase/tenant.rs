//! `fanfare erase --tenant`: repeats the erasure until it is done, and scrubs the nodes' files.

use std::time::Duration;

use fanfare_client::{Erasure, TenantName};
use fanfare_core::quota::QuotaTable;
use fanfare_server::admin_json;

use crate::args::Erase;
use crate::ask::{count, require_confirmation};
use crate::cluster::scrub;
use crate::connection::{self, RetryingAdmin};
use crate::failure::Failure;
use crate::missing::MissingShards;
use crate::topic::delete_matching;
use crate::{output, scan, token};

/// How long the erasure is repeated without progress. This covers the longest `stay` of a poll.
const STALL_TIMEOUT: Duration = Duration::from_secs(330);

pub fn run(tenant: &TenantName, args: &Erase) -> Result<(), Failure> {
    let is_json = args.common.json;
    connection::run_admin(&args.common.connection, async |machine, admin| {
        // This request is not retried, so that a wrong address is reported at once.
        let quotas = QuotaTable::from_iter(admin.quotas().await?);
        let client = &scan::client(machine, admin);
        let is_declared = quotas.limits_of(tenant.name()).is_some();
        if is_declared {
            token::warn_of_empty_tenant(&client.admin, tenant).await;
        }
        if !args.yes {
            confirm(client, tenant, &quotas).await?;
        }
        // The node refuses any other name at once.
        if is_declared {
            output::note(&format!("erasing {tenant}, which takes at least 5 s"));
        }
        let erasure = erase(client, tenant).await?;
        let text = format!(
            "revoked the tokens of {tenant}, and deleted {}",
            count(erasure.deleted, "topic")
        );
        output::result(is_json, admin_json::erasure(tenant, &erasure), text)?;
        if let Some(detail) = &erasure.detail {
            output::note(&format!("warning: {detail}"));
        }
        token::warn_of_tenant_keys(&client.admin, tenant).await;

        // Even an unfinished erasure has left bytes that the scrub can remove.
        let mut result = Ok(());
        if !args.no_scrub {
            result = scrub::scrub_all(&client.admin, &*client.clock, None, is_json).await;
        }
        let incomplete =
            format!("{tenant} is NOT completely erased: fix the cause and run this again");
        if result.is_err() {
            output::note(&incomplete);
        } else if !erasure.done {
            result = Err(Failure::Unsuccessful(incomplete));
        }
        result
    })
}

async fn confirm(
    client: &RetryingAdmin,
    tenant: &TenantName,
    quotas: &QuotaTable,
) -> Result<(), Failure> {
    // The node checks this too, but a slip such as `t` would first be counted and confirmed.
    if quotas.limits_of(tenant.name()).is_none() {
        return Err(Failure::Usage(format!(
            "--tenant: no quota declares `{tenant}`: give a whole prefix that a pattern of `fanfare quota \
             list` matches, such as `t.acme` for `t.*.>`"
        )));
    }
    let topics = delete_matching::count_matching(client, tenant.topics()).await?;
    let act = format!(
        "this revokes the tokens of {tenant}, and deletes {}",
        topics.describe()
    );
    require_confirmation(&act).await
}

/// Returns the result of the last request, with the topics that all of them have deleted.
async fn erase(client: &RetryingAdmin, tenant: &TenantName) -> Result<Erasure, Failure> {
    let (mut deleted, mut progressed) = (0, client.clock.now());
    loop {
        let mut erasure = client
            .call(async |admin| admin.erase_tenant(tenant).await)
            .await?;
        let now = client.clock.now();
        if erasure.deleted > 0 {
            progressed = now;
        }
        deleted += erasure.deleted;
        let mut is_over = erasure.done || now.saturating_sub(progressed) >= STALL_TIMEOUT;
        // A request outlasts an election, so such shards need an operator.
        if !is_over && erasure.deleted == 0 {
            let missing = MissingShards::leaderless(&client.admin).await;
            if !missing.is_empty() {
                erasure.detail = Some(format!("there is no leader for {missing}"));
                is_over = true;
            }
        }
        if is_over {
            erasure.deleted = deleted;
            return Ok(erasure);
        }
        let why = erasure.detail.unwrap_or_default();
        output::note(&format!(
            "so far: deleted {}; {why}",
            count(deleted, "topic")
        ));
    }
}
