//! How a broker reaches hooks and push providers.

use fanfare_core::outbound::{GoneDevice, HookRequest, PushEvent, PushRequest, SendResult};
use futures_util::future::BoxFuture;

/// Sends single requests. The broker decides on timeouts, retries and limits.
pub trait Sender: Send + Sync + 'static {
    /// Sends items to a hook.
    fn post(&self, request: HookRequest) -> BoxFuture<'static, SendResult>;

    /// Returns how many requests to hooks can be in flight together, if there is a limit.
    fn max_posts(&self) -> Option<u32> {
        None
    }

    /// Hands a notification to the provider of a device.
    fn push(&self, request: PushRequest) -> BoxFuture<'static, SendResult>;

    /// Removes a device from all shards of the cluster. If that fails, its provider's next response
    /// causes another call.
    fn remove(&self, device: GoneDevice) -> BoxFuture<'static, ()>;

    /// Records what happened to a notification in its subject's trace.
    fn trace(&self, _event: &PushEvent) {}
}
