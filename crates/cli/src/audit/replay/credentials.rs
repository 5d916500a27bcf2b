//! Repeats what was withdrawn in the metadata: tokens, API keys and hooks.

use fanfare_client::{PastRevocation, RevocationQuery};
use fanfare_core::credential::Revoked;
use fanfare_server::admin_json;

use super::{Changes, Replay};
use crate::failure::Failure;

impl Replay<'_> {
    async fn revoked_ms(&self, subject: &str) -> Result<Option<u64>, Failure> {
        let mut query = RevocationQuery::default();
        query.subject = Some(subject.to_owned());
        let page = self
            .client
            .call(async |admin| admin.revocations(&query).await)
            .await?;
        Ok(page.revocations.first().map(|row| row.revoked_ms))
    }

    pub(super) async fn revoke(&self, past: &PastRevocation) -> Result<Changes, Failure> {
        let row = Revoked {
            other_ms: past.other_ms,
            ..Revoked::new(past.revoked_ms, 0)
        };
        let at_ms = row.as_of(self.target.now_ms).at_ms;
        // To revoke and then lift would end the subject's sessions.
        let is_lifted = self.plan.lifted.get(&past.subject) >= Some(&at_ms);
        if is_lifted || self.revoked_ms(&past.subject).await? >= Some(at_ms) {
            return Ok(Changes::new());
        }
        self.change(async |admin| admin.repeat_revocation(past).await)
            .await?;
        Ok(vec![format!(
            "tokens issued until {}",
            admin_json::time(at_ms)
        )])
    }

    pub(super) async fn lift(&self, subject: &str, through_ms: u64) -> Result<Changes, Failure> {
        if self
            .revoked_ms(subject)
            .await?
            .is_none_or(|ms| ms > through_ms)
        {
            return Ok(Changes::new());
        }
        self.change(async |admin| admin.lift_revocation(subject).await)
            .await?;
        Ok(vec!["the revocation".to_owned()])
    }

    pub(super) async fn revoke_key(&self, name: &str, made_ms: u64) -> Result<Changes, Failure> {
        let keys = self.client.call(async |admin| admin.keys().await).await?;
        if !keys
            .iter()
            .any(|key| key.name == name && key.made_ms <= made_ms)
        {
            return Ok(Changes::new());
        }
        self.change(async |admin| admin.revoke_key(name).await)
            .await?;
        Ok(vec!["the key".to_owned()])
    }

    pub(super) async fn delete_hook(&self, name: &str, made_ms: u64) -> Result<Changes, Failure> {
        let list = self.client.call(async |admin| admin.hooks().await).await?;
        let hook = list.hooks.into_iter().find(|hook| hook.name == name);
        if hook.is_none_or(|hook| hook.made.is_some_and(|made| made.wall_ms > made_ms)) {
            return Ok(Changes::new());
        }
        self.change(async |admin| admin.delete_hook(name).await)
            .await?;
        Ok(vec!["the hook".to_owned()])
    }
}
