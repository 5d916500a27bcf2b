//! `fanfare token key`: manages the API keys that the cluster stores.

use std::time::Duration;

use fanfare_client::{KeyRow, MadeKey, NewKey};
use fanfare_host::{Clock as _, RealClock};
use serde_json::{Value, json};

use super::{format_duration, lists, read_grants};
use crate::args::KeyCommand;
use crate::failure::Failure;
use crate::table::{age, author};
use crate::{ask, connection, output};

pub fn run(command: KeyCommand) -> Result<(), Failure> {
    match command {
        KeyCommand::Create {
            name,
            grants,
            expires,
            connection,
            json,
        } => {
            let mut request = NewKey::new(name);
            let grants = read_grants(&grants)?;
            (request.subscribe, request.publish) = (grants.subscribe, grants.publish);
            (request.history, request.presence) = (grants.history, grants.presence);
            (request.delete, request.admin) = (grants.delete, grants.admin);
            (request.author, request.lifetime) = (grants.author, expires);
            if expires == Some(Duration::ZERO) {
                let why = "--expires: must be above 0";
                return Err(Failure::Usage(why.to_owned()));
            }
            connection::run_admin(&connection, async |_, admin| {
                let made: MadeKey = admin.create_key(&request).await?;
                if let Some(flag) = ignored_flag(&request, &made.row) {
                    admin.revoke_key(&request.name).await?;
                    return Err(Failure::Unsuccessful(format!(
                        "{flag}: this node does not support it. Upgrade all nodes, then run \
                         `fanfare cluster upgrade`"
                    )));
                }
                if json {
                    let mut object = shown_json(&made.row);
                    object["key"] = json!(made.text);
                    return output::line(&object.to_string());
                }
                output::line(&made.text)?;
                output::note("store it now: it cannot be shown again");
                Ok(())
            })
        }
        KeyCommand::List { connection, json } => {
            connection::run_admin(&connection, async |_, admin| {
                let keys = admin.keys().await?;
                if json {
                    return output::lines(keys.iter().map(shown_json));
                }
                if keys.is_empty() {
                    output::note("there are no API keys yet: `fanfare token key create --help`");
                    return Ok(());
                }
                let now = RealClock::new().wall_ms();
                let rows: Vec<_> = keys.iter().map(|key| cells(key, now)).collect();
                output::table("NAME|CREATED|EXPIRES|ALLOWS|CREATED BY", &rows)
            })
        }
        KeyCommand::Revoke { name, yes, common } => {
            connection::run_admin(&common.connection, async |_, admin| {
                // Do not ask for confirmation if the key does not exist.
                if ask::is_interactive(yes)
                    && admin.keys().await?.iter().any(|key| key.name == name)
                {
                    let act = format!(
                        "this permanently revokes the API key {name}: its clients are \
                         disconnected"
                    );
                    ask::confirm(&act, yes).await?;
                }
                admin.revoke_key(&name).await?;
                let json = json!({ "name": name, "revoked": true });
                output::result(common.json, json, format!("{name} is revoked"))
            })
        }
    }
}

/// An older node ignores a permission that it does not know, and creates the key without it.
fn ignored_flag(request: &NewKey, made: &KeyRow) -> Option<&'static str> {
    let delete = (made.delete != request.delete).then_some("--delete");
    delete.or((made.author != request.author).then_some("--author"))
}

fn granted(key: &KeyRow) -> [(&'static str, Vec<&str>); 6] {
    lists([
        &key.subscribe,
        &key.publish,
        &key.history,
        &key.presence,
        &key.delete,
        &key.author,
    ])
}

fn shown_json(key: &KeyRow) -> Value {
    let mut object = json!({
        "name": key.name,
        "admin": key.admin,
        "made_ms": key.made_ms,
        "made_by": key.made_by,
        "expires_ms": key.expires_ms,
    });
    for (name, patterns) in granted(key) {
        object[name] = json!(patterns);
    }
    object
}

fn cells(key: &KeyRow, now: u64) -> [String; 5] {
    let lists = granted(key).into_iter();
    let described = lists.filter(|(_, patterns)| !patterns.is_empty());
    let described = described.map(|(name, patterns)| format!("{name} {}", patterns.join(" ")));
    let admin = key.admin.then(|| "admin".to_owned());
    let made = Duration::from_millis(now.saturating_sub(key.made_ms));
    let ends = match key.expires_ms {
        None => "-".to_owned(),
        Some(end) if end <= now => "expired".to_owned(),
        Some(end) => format!("in {}", format_duration((end - now) / 1_000)),
    };
    let allows: Vec<String> = described.chain(admin).collect();
    [
        key.name.clone(),
        format!("{} ago", age(made)),
        ends,
        allows.join(", "),
        author(key.made_by.as_deref()),
    ]
}
