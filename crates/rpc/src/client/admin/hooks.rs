//! Client methods for `fanfare.v1.HookAdmin`.

use std::time::Duration;

use tonic::transport::Channel;

use crate::client::channel::MAX_MESSAGE;
use crate::client::public::{PublicClient, await_response};
use crate::hooks::{DevicePage, DeviceQuery, DeviceRow, HookList, HookSecret, HookUpdate, NewHook};
use crate::pb::v1 as pb;
use crate::pb::v1::hook_admin_client::HookAdminClient;
use crate::received::CallError;

/// The server may wait for elections, and only its response has the secret.
const CREATE_TIMEOUT: Duration = Duration::from_secs(30);

impl PublicClient {
    fn hook_admin(&self) -> HookAdminClient<Channel> {
        HookAdminClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE)
    }

    /// Creates a webhook.
    pub async fn create_hook(&self, hook: NewHook) -> Result<HookSecret, CallError> {
        let mut call = self.request(pb::CreateHookRequest::from(hook));
        call.set_timeout(CREATE_TIMEOUT);
        let response = await_response(CREATE_TIMEOUT, self.hook_admin().create(call)).await?;
        Ok(response.try_into()?)
    }

    /// Returns all webhooks with their backlogs.
    pub async fn hooks(&self) -> Result<HookList, CallError> {
        let call = self.admin_request(pb::ListHooksRequest {});
        self.decoded(self.hook_admin().list(call)).await
    }

    /// Changes, pauses or resumes a webhook.
    pub async fn update_hook(&self, update: HookUpdate) -> Result<(), CallError> {
        let call = self.admin_request(update.into());
        self.response(self.hook_admin().update(call))
            .await
            .map(drop)
    }

    /// Replaces a webhook's secret.
    pub async fn rotate_hook(&self, name: String) -> Result<HookSecret, CallError> {
        let call = self.admin_request(pb::RotateHookRequest { name });
        self.decoded(self.hook_admin().rotate(call)).await
    }

    /// Deletes a webhook.
    pub async fn delete_hook(&self, name: String) -> Result<(), CallError> {
        let call = self.admin_request(pb::DeleteHookRequest { name });
        self.response(self.hook_admin().delete(call))
            .await
            .map(drop)
    }

    /// Returns the push devices of a subject.
    pub async fn devices(&self, subject: String) -> Result<Vec<DeviceRow>, CallError> {
        let call = self.admin_request(pb::ListDevicesRequest { subject });
        self.decoded(self.hook_admin().list_devices(call)).await
    }

    /// Returns a page of the devices that a query selects.
    pub async fn find_devices(&self, query: DeviceQuery) -> Result<DevicePage, CallError> {
        let call = self.admin_request(query.into());
        self.decoded(self.hook_admin().find_devices(call)).await
    }

    /// Removes the selected topics from a page of devices.
    pub async fn remove_devices(&self, query: DeviceQuery) -> Result<DevicePage, CallError> {
        let call = self.admin_request(query.into());
        self.decoded(self.hook_admin().remove_devices(call)).await
    }
}
