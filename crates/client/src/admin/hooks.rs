//! The admin client's methods for webhooks and push devices.

pub use fanfare_rpc::hooks::{
    DevicePage, DeviceQuery, DeviceRow, HookList, HookRow, HookSecret, HookState, HookUpdate,
    NewHook, PushStatus,
};

use super::{Admin, explain_older_node, reject_older_node};
use crate::server_error::AdminError;

impl Admin {
    /// Creates a webhook, which receives every matching message that is acknowledged after this
    /// returns. This response is the only place where its secret appears.
    pub async fn create_hook(&self, hook: &NewHook) -> Result<HookSecret, AdminError> {
        let call = self.call_with_retries(async |client| {
            if !hook.ends.is_empty() {
                reject_older_node(&client).await?;
            }
            client.create_hook(hook.clone()).await
        });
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

    /// Counts the push devices, and those that are silent since a restore.
    pub async fn push_status(&self) -> Result<PushStatus, AdminError> {
        let call = self.call_with_retries(async |client| client.push_status().await);
        call.await.map_err(explain_older_node)
    }

    /// Lets restored push devices receive notifications again, even if their users have logged out since.
    pub async fn release_devices(&self) -> Result<(), AdminError> {
        let call = self.call_with_retries(async |client| client.release_devices().await);
        call.await.map_err(explain_older_node)
    }

    /// Returns the push devices of a subject.
    pub async fn devices(&self, subject: &str) -> Result<Vec<DeviceRow>, AdminError> {
        let call = self.call_with_retries(async |client| client.devices(subject.to_owned()).await);
        call.await.map_err(explain_older_node)
    }

    /// Returns a page of the push devices that a query selects. It needs feature level 11.
    pub async fn find_devices(&self, query: &DeviceQuery) -> Result<DevicePage, AdminError> {
        let call = self.call_with_retries(async |client| client.find_devices(query.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Removes the selected topics from a page of push devices, and returns what it removed. Repeat
    /// it with the page's token until there is none. It needs feature level 11.
    pub async fn remove_devices(&self, query: &DeviceQuery) -> Result<DevicePage, AdminError> {
        let call =
            self.call_with_retries(async |client| client.remove_devices(query.clone()).await);
        call.await.map_err(explain_older_node)
    }
}
