//! How far a sync goes. On macOS, the standard library also empties the drive's cache
//! (`F_FULLFSYNC`), which takes many milliseconds.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_RELAXED: AtomicBool = AtomicBool::new(false);

/// Makes this process use plain `fsync` on macOS, so its data may not survive a power loss. Other
/// systems are not affected.
pub fn relax_syncs() {
    IS_RELAXED.store(true, Ordering::Relaxed);
}

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    sync(file, File::sync_data)
}

pub(super) fn sync(file: &File, fully: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    #[cfg(target_os = "macos")]
    if IS_RELAXED.load(Ordering::Relaxed) {
        return Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?);
    }
    fully(file)
}
