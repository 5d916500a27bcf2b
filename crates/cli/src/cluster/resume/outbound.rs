//! What a resumed cluster begins to call: its hooks, devices and outbox. A part that cannot be listed
//! is named, and does not keep the cluster held.

use fanfare_client::{Admin, AdminError, HookState, OutboxState};
use serde_json::{Value, json};

use crate::ask::count;
use crate::{outbox, output};

pub(super) struct Outbound {
    /// The list for the operator, in whole lines.
    pub(super) text: String,
    pub(super) may_have_outbox: bool,
}

impl Outbound {
    pub(super) async fn survey(admin: &Admin) -> Self {
        let outbox = admin.outbox_status().await.map(|status| {
            Vec::from_iter((status.state != OutboxState::Off).then(|| outbox::tables(&status)))
        });
        let may_have_outbox = !outbox.as_ref().is_ok_and(Vec::is_empty);
        let mut text = "Resuming it starts:\n".to_owned();
        for (kind, lines) in [
            ("hooks", hooks(admin).await),
            ("push devices", devices(admin).await),
            ("outbox", outbox),
        ] {
            match lines {
                Ok(lines) if lines.is_empty() => text += &format!("- no {kind}\n"),
                Ok(lines) => text.extend(lines.iter().map(|line| format!("- {line}\n"))),
                Err(why) => text += &format!("- its {kind}, which cannot be listed: {why}\n"),
            }
        }
        Self {
            text,
            may_have_outbox,
        }
    }

    /// Says whether the resumed cluster owns its outbox tables, and returns that as JSON.
    pub(super) async fn claim_outbox(&self, admin: &Admin, is_copy: bool) -> Value {
        if !self.may_have_outbox {
            return Value::Null;
        }
        let error = admin
            .claim_outbox(false)
            .await
            .err()
            .map(|why| why.to_string());
        match &error {
            None => output::note(outbox::TAKEN_OVER),
            Some(why) => output::note(&format!("warning: the outbox was not taken over: {why}")),
        }
        if error.is_some() && !is_copy {
            output::note(
                "The old cluster can still take rows if it runs. If this one replaces it, correct \
                 the cause, and run `fanfare outbox take-over`.",
            );
        }
        json!({ "taken_over": error.is_none(), "error": error })
    }
}

async fn hooks(admin: &Admin) -> Result<Vec<String>, AdminError> {
    let hooks = admin.hooks().await?.hooks.into_iter();
    let running = hooks.filter(|hook| hook.state != HookState::Paused);
    // The rest of a URL may contain a token.
    let lines = running.map(|hook| {
        match hook
            .url
            .split(['/', '?'])
            .nth(2)
            .and_then(|host| host.rsplit('@').next())
        {
            Some(host) => format!("the hook `{}`, which calls {host}", hook.name),
            None => format!("the hook `{}`", hook.name),
        }
    });
    Ok(lines.collect())
}

async fn devices(admin: &Admin) -> Result<Vec<String>, AdminError> {
    let status = admin.push_status().await?;
    let (active, mut lines) = (status.devices.saturating_sub(status.silent), Vec::new());
    if active > 0 {
        lines.push(format!("push for {}", count(active, "device")));
    }
    if status.silent > 0 {
        lines.push(format!(
            "no push for {}, until each registers again, or `fanfare audit replay` or `fanfare \
             push release` releases them",
            count(status.silent, "silent device")
        ));
    }
    if !status.missing_shards.is_empty() {
        let shards = count(status.missing_shards.len() as u64, "shard");
        lines.push(format!(
            "push for the devices of {shards} that did not respond"
        ));
    }
    Ok(lines)
}
