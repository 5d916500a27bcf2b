//! Measures the machine's baseline, which a run is compared with: a raw `send` on loopback, and a
//! `write` and fdatasync on a disk.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use fanfare_host::system::thread_cpu_time;
use hdrhistogram::Histogram;

use super::latency::{Latency, histogram, record_latency};

const SENDS: u32 = 100_000;
const ROUNDS: u32 = 2_000;
/// How long fdatasync is measured.
const SYNC_DURATION: Duration = Duration::from_secs(2);
const BLOCK: [u8; 4_096] = [b'x'; 4_096];

/// The baseline performance of the machine.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The sender's CPU time for one `send` to a loopback socket.
    pub send_cpu: Duration,
    /// The loopback round-trip time between two threads, in µs.
    pub round: Latency,
    /// The time of an fdatasync after a 4 KiB write, with one writer, in µs.
    pub fdatasync: Latency,
    /// The size of each `send`.
    pub bytes: usize,
}

impl Limits {
    /// Measures the baseline, which takes a few seconds. `dir` is on the disk to measure, and
    /// `bytes` is the size of each send.
    pub(super) fn measure(dir: &Path, bytes: usize) -> io::Result<Self> {
        Ok(Self {
            send_cpu: send_cpu(bytes)?,
            round: Latency::of(&rounds(bytes)?),
            fdatasync: Latency::of(&fdatasync(dir, 1, SYNC_DURATION)?),
            bytes,
        })
    }
}

/// Measures the latency in µs of an fdatasync after a 4 KiB append, with `writers` threads that
/// write in `dir` for `time`. The files are removed afterwards.
pub fn fdatasync(dir: &Path, writers: usize, time: Duration) -> io::Result<Histogram<u64>> {
    let mut all = histogram();
    let running: Vec<_> = (0..writers)
        .map(|n| {
            let path = dir.join(format!("fdatasync-{}-{n}", std::process::id()));
            std::thread::spawn(move || {
                let taken = sync(&path, time);
                remove(&path)?;
                taken
            })
        })
        .collect();
    for writer in running {
        let taken = writer
            .join()
            .map_err(|_| io::Error::other("a writer failed"))??;
        all.add(taken).map_err(io::Error::other)?;
    }
    Ok(all)
}

fn sync(path: &Path, time: Duration) -> io::Result<Histogram<u64>> {
    let mut file = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)?;
    let mut taken = histogram();
    let began = now();
    while began.elapsed() < time {
        file.write_all(&BLOCK)?;
        let before = now();
        file.sync_data()?;
        record_latency(&mut taken, before.elapsed());
    }
    Ok(taken)
}

#[expect(clippy::disallowed_methods, reason = "not node storage")]
fn remove(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)
}

fn send_cpu(bytes: usize) -> io::Result<Duration> {
    let (mut client, mut server) = pair()?;
    let reading = std::thread::spawn(move || -> io::Result<()> {
        let mut buffer = vec![0; 64 << 10];
        while server.read(&mut buffer)? > 0 {}
        Ok(())
    });
    let frame = vec![b'x'; bytes];
    let before = thread_cpu_time()?;
    for _ in 0..SENDS {
        client.write_all(&frame)?;
    }
    let used = thread_cpu_time()?.saturating_sub(before);
    drop(client);
    reading
        .join()
        .map_err(|_| io::Error::other("the reader failed"))??;
    Ok(used / SENDS)
}

fn rounds(bytes: usize) -> io::Result<Histogram<u64>> {
    let (mut client, mut server) = pair()?;
    let echoing = std::thread::spawn(move || -> io::Result<()> {
        let mut frame = vec![0; bytes];
        for _ in 0..ROUNDS {
            server.read_exact(&mut frame)?;
            server.write_all(&frame)?;
        }
        Ok(())
    });
    let mut frame = vec![b'x'; bytes];
    let mut taken = histogram();
    for _ in 0..ROUNDS {
        let before = now();
        client.write_all(&frame)?;
        client.read_exact(&mut frame)?;
        record_latency(&mut taken, before.elapsed());
    }
    echoing
        .join()
        .map_err(|_| io::Error::other("the echo failed"))??;
    Ok(taken)
}

fn pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    Ok((client, server))
}

#[expect(clippy::disallowed_methods, reason = "this measures the real machine")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
