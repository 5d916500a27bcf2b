//! The calls of Windows. The comments say only how they differ from those in `unix`.

#![expect(clippy::disallowed_methods, reason = "this module wraps the system")]

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream};
use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
use winapi_util::console::Console;

use super::aside;
pub use super::aside::recover_file;
pub(crate) use super::aside::{is_aside, recover_dir, remove_dir, remove_file};

pub const TERMINAL: &str = "CONOUT$";
/// In Windows PowerShell, `curl` is another command.
pub const CURL: &str = "curl.exe";
/// The main thread has only 1 MiB here.
const STACK: usize = 8 << 20;

/// A directory can only be opened with this flag.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_CRC: i32 = 23;
const ERROR_IO_DEVICE: i32 = 1_117;

fn is_one_of(error: &io::Error, codes: &[i32]) -> bool {
    error
        .raw_os_error()
        .is_some_and(|code| codes.contains(&code))
}

pub fn export_command(name: &str, value: &str) -> String {
    format!("$env:{name} = \"{value}\"")
}

pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    for mut console in [Console::stdout(), Console::stderr()].into_iter().flatten() {
        console.set_virtual_terminal_processing(true).ok();
    }
    let thread = std::thread::Builder::new().name("main".to_owned());
    let thread = thread.stack_size(STACK).spawn(main);
    let ended = thread.expect("a new process can start a thread").join();
    ended.unwrap_or_else(|why| std::panic::resume_unwind(why))
}

/// A position in a file. Calls can be short, and `read_exact` and `write_all` repeat them.
struct Position<'a> {
    file: &'a File,
    at: u64,
}

impl Read for Position<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let count = self.file.seek_read(buf, self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

impl Write for Position<'_> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        let count = self.file.seek_write(buf, self.at)?;
        self.at += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn read_exact_at(file: &File, buf: &mut [u8], at: u64) -> io::Result<()> {
    Position { file, at }.read_exact(buf)
}

pub(crate) fn write_all_at(file: &File, buf: &[u8], at: u64) -> io::Result<()> {
    Position { file, at }.write_all(buf)
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if aside::is_in_use(&error) => aside::replace(from, to),
        renamed => renamed,
    }
}

pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    match options.open(path).and_then(|dir| dir.sync_all()) {
        // A user may create a folder in `C:\` without the write access that a sync needs, and network
        // drives do not have the call.
        Err(error) if is_one_of(&error, &[ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION]) => Ok(()),
        synced => synced,
    }
}

pub(crate) fn hold_dir(_: &Path) -> io::Result<Option<File>> {
    Ok(None)
}

pub(crate) fn space(path: &Path) -> io::Result<[u64; 2]> {
    // The system would also find a volume for a path that does not exist.
    fs::metadata(path)?;
    let volume = fs4::statvfs(std::path::absolute(path)?)?;
    Ok([volume.available_space(), volume.total_space()])
}

pub fn is_same_file(file: &File, path: &Path) -> io::Result<bool> {
    let id = |file: &File| {
        let found = winapi_util::file::information(file)?;
        io::Result::Ok((found.volume_serial_number(), found.file_index()))
    };
    Ok(id(file)? == id(&File::open(path)?)?)
}

pub(crate) fn is_pipe(file: &File) -> io::Result<bool> {
    Ok(winapi_util::file::typ(file)?.is_pipe())
}

pub(crate) fn is_unlinked(_: &Metadata) -> bool {
    false
}

pub fn is_bad_sector(error: &io::Error) -> bool {
    is_one_of(error, &[ERROR_CRC, ERROR_IO_DEVICE])
}

/// A file inherits the permissions of its folder.
pub fn options_with_mode(_: u32) -> OpenOptions {
    OpenOptions::new()
}

pub fn set_umask(_: u8) {}

/// A restart does not need `SO_REUSEADDR` here, and it would let two programs share the port.
pub(crate) fn prepare_listener(socket: &TcpSocket, address: SocketAddr) -> io::Result<()> {
    match address {
        SocketAddr::V4(_) => Ok(()),
        // On other systems, `[::]` accepts IPv4 by default.
        SocketAddr::V6(_) => SockRef::from(socket).set_only_v6(false),
    }
}

pub(crate) fn recv(stream: &TcpStream, buf: &mut [u8]) -> io::Result<usize> {
    (&*SockRef::from(stream)).read(buf)
}

pub fn descriptor_limit() -> Option<u64> {
    None
}

pub fn raise_descriptor_limit() -> Option<u64> {
    None
}

pub fn thread_cpu_time() -> io::Result<Duration> {
    let why = "CPU time cannot be measured on Windows";
    Err(io::Error::new(io::ErrorKind::Unsupported, why))
}

pub(crate) fn process_cpu_time() -> Option<Duration> {
    None
}

/// After the console is closed, the process has about five seconds left.
pub fn terminated() -> io::Result<impl Future<Output = ()>> {
    let (mut key, mut close, mut shutdown) = (ctrl_break()?, ctrl_close()?, ctrl_shutdown()?);
    Ok(async move {
        tokio::select! { biased; _ = key.recv() => {}, _ = close.recv() => {}, _ = shutdown.recv() => {} }
    })
}

pub(super) fn interrupted() -> io::Result<impl Future<Output = ()>> {
    let mut key = ctrl_c()?;
    Ok(async move {
        key.recv().await;
    })
}

/// Windows has no such signal.
#[derive(Debug)]
pub struct Hangups(());

impl Hangups {
    pub fn listen() -> io::Result<Self> {
        Ok(Self(()))
    }

    pub async fn recv(&mut self) -> Option<()> {
        std::future::pending().await
    }
}
