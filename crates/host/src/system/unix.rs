//! The calls of Linux and macOS.

#![expect(clippy::disallowed_methods, reason = "this module wraps the system")]

use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use tokio::net::{TcpSocket, TcpStream};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::syncs;

/// The file that writes to the user's terminal.
pub const TERMINAL: &str = "/dev/tty";
/// The name of curl in the usual shell.
pub const CURL: &str = "curl";
/// The limit on open files that every macOS accepts (`OPEN_MAX`). It may refuse "unlimited".
const FALLBACK_DESCRIPTORS: u64 = 10_240;

/// Returns the command of the usual shell that sets a variable. `value` must need no quotes.
pub fn export_command(name: &str, value: &str) -> String {
    format!("export {name}={value}")
}

/// Runs the program with 8 MiB of stack, and a terminal that understands escape sequences.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    main()
}

pub(crate) fn read_exact_at(file: &File, buf: &mut [u8], at: u64) -> io::Result<()> {
    file.read_exact_at(buf, at)
}

pub(crate) fn write_all_at(file: &File, buf: &[u8], at: u64) -> io::Result<()> {
    file.write_all_at(buf, at)
}

/// Renames a file, even if it or the one that it replaces is open.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Removes a file, and frees its name even if it is open.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

pub(crate) fn remove_dir(path: &Path) -> io::Result<()> {
    fs::remove_dir(path)
}

/// Returns true for a directory entry that only remains of a removed or replaced file.
pub(crate) fn is_aside(_: &Path) -> bool {
    false
}

/// Cleans up after a process that was killed while it replaced this file.
pub fn recover_file(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Like [`recover_file`], for everything below a directory that no other process uses.
pub(crate) fn recover_dir(_: &Path) -> io::Result<()> {
    Ok(())
}

pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    syncs::sync(&File::open(path)?, File::sync_all)
}

/// Opens a directory, if the system lets others move or delete it while its files are in use.
pub(crate) fn hold_dir(path: &Path) -> io::Result<Option<File>> {
    File::open(path).map(Some)
}

/// Returns the free and the total bytes of a volume.
pub(crate) fn space(path: &Path) -> io::Result<[u64; 2]> {
    let volume = rustix::fs::statvfs(path)?;
    Ok([volume.f_bavail, volume.f_blocks].map(|blocks| blocks.saturating_mul(volume.f_frsize)))
}

/// Returns true if `path` still refers to the open file.
pub fn is_same_file(file: &File, path: &Path) -> io::Result<bool> {
    let (there, ours) = (fs::metadata(path)?, file.metadata()?);
    Ok((ours.dev(), ours.ino()) == (there.dev(), there.ino()))
}

pub(crate) fn is_pipe(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.file_type().is_fifo())
}

/// Returns true if an open file is known to have no name left.
pub(crate) fn is_unlinked(metadata: &Metadata) -> bool {
    metadata.nlink() == 0
}

/// Returns true if the disk could not read the data.
pub fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::IO.raw_os_error())
}

/// Returns options that give a new file these permissions.
pub fn options_with_mode(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(mode);
    options
}

/// Withholds these permissions from the files that this process creates from now on.
pub fn set_umask(mask: u8) {
    rustix::process::umask(Mode::from_raw_mode(mask.into()));
}

/// Sets the options that a listener needs before it binds.
pub(crate) fn prepare_listener(socket: &TcpSocket, _: SocketAddr) -> io::Result<()> {
    // Without this, a restarted node could not bind until its old connections leave `TIME_WAIT`.
    socket.set_reuseaddr(true)
}

/// Reads from a socket, whether or not Tokio knows that it is readable.
#[inline]
pub(crate) fn recv(stream: &TcpStream, buf: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::net::recv(stream, buf, rustix::net::RecvFlags::empty())?.1)
}

/// Returns the number of files that this process may open, or `None` if it is unlimited.
pub fn descriptor_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises [`descriptor_limit`] as far as the system allows, and returns it.
pub fn raise_descriptor_limit() -> Option<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    let is_low = limit.current.is_some_and(|now| now < FALLBACK_DESCRIPTORS);
    limit.current = limit.maximum;
    if setrlimit(Resource::Nofile, limit).is_err() && is_low {
        limit.current = Some(FALLBACK_DESCRIPTORS);
        // If this fails too, continue with the current limit.
        setrlimit(Resource::Nofile, limit).ok();
    }
    descriptor_limit()
}

/// Returns the CPU time of this thread.
pub fn thread_cpu_time() -> io::Result<Duration> {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).map_err(io::Error::other)
}

/// Returns the CPU time of all threads of this process.
pub(crate) fn process_cpu_time() -> Option<Duration> {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).ok()
}

/// Starts to listen for a request to exit other than Ctrl-C, and returns a future that waits for it.
pub fn terminated() -> io::Result<impl Future<Output = ()>> {
    signal(SignalKind::terminate()).map(received)
}

pub(super) fn interrupted() -> io::Result<impl Future<Output = ()>> {
    signal(SignalKind::interrupt()).map(received)
}

async fn received(mut signal: Signal) {
    signal.recv().await;
}

/// The requests to read certificates and keys again (SIGHUP).
#[derive(Debug)]
pub struct Hangups(Signal);

impl Hangups {
    /// Starts to listen. From now on, the signal does not end the process.
    pub fn listen() -> io::Result<Self> {
        signal(SignalKind::hangup()).map(Self)
    }

    pub async fn recv(&mut self) -> Option<()> {
        self.0.recv().await
    }
}
