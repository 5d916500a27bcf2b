//! `fanfare erase`: runs the steps that remove a user or a tenant. Each of them is safe to repeat.

mod presence;
mod tenant;

use std::time::Duration;

use fanfare_client::{AdminError, TopicPattern};
use fanfare_core::credential::check_subject;
use serde_json::json;

use crate::args::Erase;
use crate::ask::require_confirmation;
use crate::cluster::scrub;
use crate::connection::{self, RetryingAdmin};
use crate::failure::{Failure, or_usage_error};
use crate::message::Search;
use crate::topic::delete_matching;
use crate::{output, scan, token};

/// The time after a revocation in which the user's connections may still publish.
const REVOCATION_DELAY: Duration = Duration::from_secs(5);

pub fn run(args: &Erase) -> Result<(), Failure> {
    if let Some(name) = &args.tenant {
        return tenant::run(name, args);
    }
    let (subject, is_json) = (
        args.subject.as_deref().unwrap_or_default(),
        args.common.json,
    );
    or_usage_error("SUBJECT", check_subject(subject))?;
    let own = token::patterns("--own-topics", &args.own_topics)?;
    let searched = token::patterns("--search", &args.search)?;
    connection::run_admin(&args.common.connection, async |machine, admin| {
        // This request is not retried, so that a wrong address is reported at once.
        admin.overview().await?;
        let client = &scan::client(machine, admin);
        let search = |pattern| Search {
            client,
            pattern,
            author: subject,
        };
        let searches = Vec::from_iter(searched.into_iter().map(search));
        if !args.yes {
            confirm(client, subject, args.announce, &own, &searches).await?;
        }
        let devices = revoke(client, subject, is_json).await?;
        client.clock.sleep(REVOCATION_DELAY).await;

        // A step that fails must not keep the later ones from erasing what they can.
        let mut results = vec![devices, presence::erase(client, subject, is_json).await];
        for pattern in &own {
            results.push(delete_matching::run(client, pattern, true, is_json).await);
        }
        for search in &searches {
            let deleted = search.delete(args.announce, is_json).await;
            if deleted.is_err() {
                let pattern = &search.pattern;
                output::note(&format!(
                    "messages may remain in {pattern}; --search selects other topics"
                ));
            }
            results.push(deleted);
        }
        // This follows the deletions, so that the caches cannot be filled with those messages again.
        results.push(erase_trace(client, subject, is_json).await);
        if !args.no_scrub {
            results.push(scrub::scrub_all(&client.admin, &*client.clock, None, is_json).await);
        }
        let mut failures = results.into_iter().filter_map(Result::err);
        let first = failures.next();
        failures.for_each(|failure| output::error(&failure));
        if first.is_some() {
            output::note(&format!(
                "{subject} is NOT completely erased: fix the error and run this again"
            ));
        }
        first.map_or(Ok(()), Err)
    })
}

async fn confirm(
    client: &RetryingAdmin,
    subject: &str,
    announce: bool,
    own: &[TopicPattern],
    searches: &[Search<'_>],
) -> Result<(), Failure> {
    let mut parts = Vec::new();
    for pattern in own {
        if !pattern.as_str().contains(subject) {
            output::note(&format!(
                "{pattern} does not name this user, and may match the topics of others"
            ));
        }
        let topics = delete_matching::count_matching(client, pattern).await?;
        parts.push(format!("{} matching {pattern}", topics.describe()));
    }
    for search in searches {
        parts.extend(search.preview(announce).await?);
    }
    parts.push("the user's push devices, presence events and trace".to_owned());
    let parts = parts.join("; ");
    require_confirmation(&format!(
        "this revokes the tokens of {subject}, and deletes {parts}"
    ))
    .await
}

/// Fails unless the tokens are revoked. The inner result says whether all push devices are removed too.
async fn revoke(
    client: &RetryingAdmin,
    subject: &str,
    is_json: bool,
) -> Result<Result<(), Failure>, Failure> {
    let revoked = client.call(async |admin| match admin.revoke_subject(subject).await {
        Err(AdminError::Refused(why)) if why.problem.field.as_deref() == Some("devices") => {
            Ok(Err(connection::refused(&why)))
        }
        result => result.map(Ok),
    });
    Ok(revoked.await?.and_then(|revoked_ms| {
        let json = json!({ "subject": subject, "revoked_ms": revoked_ms });
        let text = format!("revoked the tokens and push devices of {subject}");
        output::result(is_json, json, text)
    }))
}

async fn erase_trace(client: &RetryingAdmin, subject: &str, is_json: bool) -> Result<(), Failure> {
    let missed = client.admin.erase_trace(subject).await?;
    if !missed.is_empty() {
        return Err(Failure::Unsuccessful(format!(
            "the trace and cached messages may remain on {}: run this again once every node is up and upgraded",
            missed.join(", ")
        )));
    }
    let json = json!({ "subject": subject, "trace": "erased" });
    output::result(is_json, json, format!("erased the trace of {subject}"))
}
