//! `fanfare snapshot claim`, and the same step at the end of `fanfare cluster resume`.

use std::time::Duration;

use fanfare_client::{Admin, Machine};
use fanfare_host::{system, within};
use fanfare_snapshot::{Claim, Claimant, Cluster, Error};
use serde_json::json;

use super::repository::{Opened, Purpose};
use crate::args::{RepositoryArgs, SnapshotClaim};
use crate::failure::Failure;
use crate::{connection, output};

/// The cluster already serves, so a repository that is down must not keep `resume` from ending.
const RESUME_TIMEOUT: Duration = Duration::from_secs(20);

pub fn run(args: &SnapshotClaim) -> Result<(), Failure> {
    let opened = open(&args.repository)?;
    connection::run_admin(&args.common.connection, async |_, admin| {
        let claimant = Claimant::ask(&admin)
            .await
            .map_err(|error| opened.failure(error))?;
        let replaced = claimant.claim(&opened.repository, Claim::Explicit).await;
        let replaced = replaced.map_err(|error| opened.failure(error))?;
        let previous = replaced.as_ref().map(|cluster| cluster.id);
        let json = json!({ "owner": claimant.cluster.id, "previous_owner": previous });
        output::result(
            args.common.json,
            json,
            describe(&opened, &claimant, replaced),
        )
    })
}

fn open(args: &RepositoryArgs) -> Result<Opened, Failure> {
    let opened = Opened::open(args, Purpose::Inspect, |_| String::new())?;
    // Root often runs this, and the user of the scheduled job must read the file. It has no secret.
    system::set_umask(0o022);
    Ok(opened)
}

fn describe(opened: &Opened, claimant: &Claimant, replaced: Option<Cluster>) -> String {
    let mut text = format!("the cluster {} owns {}", claimant.cluster, opened.name);
    text.extend(replaced.map(|old| format!(", where {old} can take no more snapshots")));
    text
}

/// Takes over the repository that a resumed cluster has come from, and returns its location. If that
/// fails, it prints what is left to do.
pub async fn claim_after_resume(machine: &Machine, admin: &Admin) -> Option<String> {
    let why = match within(&*machine.clock, RESUME_TIMEOUT, Box::pin(succeed(admin))).await {
        Some(Ok(location)) => return location,
        Some(Err(why)) => why,
        None => "it does not respond".to_owned(),
    };
    output::note(&format!(
        "warning: the repository was not taken over, so the old cluster can still add snapshots to \
         it. Unless this cluster is a copy, run `fanfare snapshot claim REPO` now, with write access \
         to it. The cause: {why}"
    ));
    None
}

async fn succeed(admin: &Admin) -> Result<Option<String>, String> {
    let claimant = Claimant::ask(admin)
        .await
        .map_err(|error| error.to_string())?;
    let Some(location) = claimant.view.repositories.first() else {
        return Ok(None);
    };
    let args = RepositoryArgs {
        location: location.into(),
        instance_role: false,
    };
    let opened = open(&args).map_err(|failure| failure.text())?;
    match claimant.claim(&opened.repository, Claim::Resume).await {
        Ok(replaced) => {
            output::note(&describe(&opened, &claimant, replaced));
            Ok(Some(opened.name))
        }
        Err(error @ Error::OtherOwner { .. }) => {
            output::note(&format!("{location} was not taken over: {error}"));
            Ok(None)
        }
        Err(error) => Err(opened.failure(error).text()),
    }
}
