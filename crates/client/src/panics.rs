//! Turns a panic in the application's callback, or in a background task, into an error.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;

/// Runs `work`, and returns the panic message as an error if it panics.
pub(crate) async fn caught<T>(work: impl Future<Output = T>) -> Result<T, String> {
    AssertUnwindSafe(work)
        .catch_unwind()
        .await
        .map_err(|panic| {
            let owned = panic.downcast_ref::<String>().map(String::as_str);
            let message = owned.or_else(|| panic.downcast_ref::<&str>().copied());
            format!("panicked: {}", message.unwrap_or("no message"))
        })
}
