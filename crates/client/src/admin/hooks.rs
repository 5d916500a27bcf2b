//! The admin client's methods for webhooks and push devices.

use fanfare_rpc::hooks::{DeviceRow, HookList, HookSecret, HookUpdate, NewHook};

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;

impl Admin {
    /// Creates a webhook, which receives every matching message that is acknowledged after this
    /// returns. This response is the only place where its secret appears.
    pub async fn create_hook(&self, hook: &NewHook) -> Result<HookSecret, AdminError> {
        let call = self.call_with_retries(async |client| client.create_hook(hook.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Returns all webhooks with their backlogs.
    pub async fn hooks(&self) -> Result<HookList, AdminError> {
        let call = self.call_with_retries(async |client| client.hooks().await);
        call.await.map_err(explain_older_node)
    }

    /// Changes, pauses or resumes a webhook, within 2 s.
    pub async fn update_hook(&self, update: &HookUpdate) -> Result<(), AdminError> {
        let call = self.call_with_retries(async |client| client.update_hook(update.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Replaces a webhook's secret. Each replaced one also signs for 24 hours.
    pub async fn rotate_hook(&self, name: &str) -> Result<HookSecret, AdminError> {
        let call = self.call_with_retries(async |client| client.rotate_hook(name.to_owned()).await);
        call.await.map_err(explain_older_node)
    }

    /// Deletes a webhook. Its backlog is not delivered.
    pub async fn delete_hook(&self, name: &str) -> Result<(), AdminError> {
        let call = self.call_with_retries(async |client| client.delete_hook(name.to_owned()).await);
        call.await.map_err(explain_older_node)
    }

    /// Returns the push devices of a subject.
    pub async fn devices(&self, subject: &str) -> Result<Vec<DeviceRow>, AdminError> {
        let call = self.call_with_retries(async |client| client.devices(subject.to_owned()).await);
        call.await.map_err(explain_older_node)
    }
}
