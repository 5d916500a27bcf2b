//! A `HookAdmin` that describes each request in its refusal, and a test that requests arrive intact.

use super::*;
use crate::hooks::{
    DevicePage, DeviceQuery, DeviceRow, HookAdmin, HookList, HookSecret, HookUpdate, NewHook,
    PushStatus,
};

pub(super) struct Echo;

pub(super) fn echo<T>(request: &dyn std::fmt::Debug) -> Reply<T> {
    let refusal = Refusal::new(Code::InvalidArgument, format!("{request:?}"));
    async move { Err(refusal) }.boxed()
}

impl HookAdmin for Echo {
    fn create_hook(&self, _caller: Caller, request: NewHook) -> Reply<HookSecret> {
        echo(&request)
    }

    fn hooks(&self, _caller: Caller) -> Reply<HookList> {
        echo(&())
    }

    fn update_hook(&self, _caller: Caller, update: HookUpdate) -> Reply<()> {
        echo(&update)
    }

    fn rotate_hook(&self, _caller: Caller, name: String) -> Reply<HookSecret> {
        echo(&name)
    }

    fn delete_hook(&self, _caller: Caller, name: String) -> Reply<()> {
        echo(&name)
    }

    fn devices(&self, _caller: Caller, subject: String) -> Reply<Vec<DeviceRow>> {
        echo(&subject)
    }

    fn push_status(&self, _caller: Caller) -> Reply<PushStatus> {
        echo(&())
    }

    fn release_devices(&self, _caller: Caller) -> Reply<()> {
        echo(&())
    }

    fn find_devices(&self, _caller: Caller, query: DeviceQuery) -> Reply<DevicePage> {
        echo(&query)
    }

    fn remove_devices(&self, _caller: Caller, query: DeviceQuery) -> Reply<DevicePage> {
        echo(&query)
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_tells_an_absent_setting_from_zero_and_false() {
    let public = public().await;
    let mut update = HookUpdate::new("orders");
    (update.batch, update.paused) = (Some(0), Some(false));
    let echoed = format!("{:?}", public.client().update_hook(update).await);
    let expected = "url: None, batch: Some(0), parallel: None, paused: Some(false)";
    assert!(echoed.contains(expected), "{echoed}");
}
