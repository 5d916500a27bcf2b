//! All calls that differ between operating systems. Linux is for production, and macOS and Windows
//! are for development.
//!
//! `unix` and `windows` have the same items, which `unix` documents. So do `linux` and `elsewhere`.

#[cfg(any(windows, test))]
mod aside;
#[cfg(not(target_os = "linux"))]
mod elsewhere;
#[cfg(target_os = "linux")]
mod linux;
mod syncs;
#[cfg(unix)]
mod unix;
mod usage;
#[cfg(windows)]
mod windows;

use std::time::Duration;

#[cfg(not(target_os = "linux"))]
pub use elsewhere::*;
#[cfg(target_os = "linux")]
pub use linux::*;
pub use syncs::relax_syncs;
pub(crate) use syncs::sync_data;
#[cfg(unix)]
pub use unix::*;
pub use usage::{MemoryUse, memory_use};
#[cfg(windows)]
pub use windows::*;

pub const IS_LINUX: bool = cfg!(target_os = "linux");
/// A timer may be this late on an idle machine, because the runtime and the kernel both round it up.
pub(crate) const TIMER_RESOLUTION: Duration =
    Duration::from_millis(if cfg!(windows) { 17 } else { 2 });

/// Starts to listen for Ctrl-C and [`terminated`], and returns a future that waits for either.
pub fn stop_requested() -> std::io::Result<impl Future<Output = ()>> {
    let (terminated, interrupted) = (terminated()?, interrupted()?);
    Ok(async {
        tokio::select! { biased; () = terminated => {}, () = interrupted => {} }
    })
}
