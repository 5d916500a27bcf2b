//! The `fanfare.v1.HookAdmin` service.

use tonic::{Request, Response};

use super::call::{Handler, Rpc};
use crate::hooks::{DeviceQuery, HookAdmin, HookUpdate, NewHook};
use crate::pb::v1 as pb;

#[tonic::async_trait]
impl pb::hook_admin_server::HookAdmin for Handler<dyn HookAdmin> {
    async fn create(&self, request: Request<pb::CreateHookRequest>) -> Rpc<pb::HookSecret> {
        let create = |caller, hook| self.service.create_hook(caller, hook);
        self.calls.respond(request, NewHook::try_from, create).await
    }

    async fn list(&self, request: Request<pb::ListHooksRequest>) -> Rpc<pb::ListHooksResponse> {
        let list = |caller, pb::ListHooksRequest {}| self.service.hooks(caller);
        self.calls.respond(request, Ok, list).await
    }

    async fn update(&self, request: Request<pb::UpdateHookRequest>) -> Rpc<pb::UpdateHookResponse> {
        let update = |caller, update| self.service.update_hook(caller, update);
        self.calls
            .decode_and_handle(request, HookUpdate::try_from, update)
            .await?;
        Ok(Response::new(pb::UpdateHookResponse {}))
    }

    async fn rotate(&self, request: Request<pb::RotateHookRequest>) -> Rpc<pb::HookSecret> {
        let rotate =
            |caller, pb::RotateHookRequest { name }| self.service.rotate_hook(caller, name);
        self.calls.respond(request, Ok, rotate).await
    }

    async fn delete(&self, request: Request<pb::DeleteHookRequest>) -> Rpc<pb::DeleteHookResponse> {
        let delete =
            |caller, pb::DeleteHookRequest { name }| self.service.delete_hook(caller, name);
        self.calls.decode_and_handle(request, Ok, delete).await?;
        Ok(Response::new(pb::DeleteHookResponse {}))
    }

    async fn list_devices(
        &self,
        request: Request<pb::ListDevicesRequest>,
    ) -> Rpc<pb::ListDevicesResponse> {
        let list =
            |caller, pb::ListDevicesRequest { subject }| self.service.devices(caller, subject);
        self.calls.respond(request, Ok, list).await
    }

    async fn find_devices(&self, request: Request<pb::DeviceQuery>) -> Rpc<pb::DevicePage> {
        let find = |caller, query| self.service.find_devices(caller, query);
        self.calls
            .respond(request, DeviceQuery::try_from, find)
            .await
    }

    async fn remove_devices(&self, request: Request<pb::DeviceQuery>) -> Rpc<pb::DevicePage> {
        let remove = |caller, query| self.service.remove_devices(caller, query);
        self.calls
            .respond(request, DeviceQuery::try_from, remove)
            .await
    }
}
