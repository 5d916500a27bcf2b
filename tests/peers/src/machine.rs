//! CPU time and memory as the kernel accounts them, and the yardstick that makes them comparable.

use std::fs;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;

use rustix::event::epoll;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use rustix::thread::{CpuSet, sched_setaffinity};
use rustix::time::ClockId;

use crate::engine::{wait, watch};
use crate::meter::clock_ns;

/// Pins this thread to one CPU.
pub fn pin(cpu: usize) -> io::Result<()> {
    let mut set = CpuSet::new();
    set.set(cpu);
    Ok(sched_setaffinity(None, &set)?)
}

/// CPU time, user and system, and resident memory of some processes and their descendants.
#[derive(Default)]
pub struct Usage {
    pub cpu_s: f64,
    pub kib: f64,
}

pub fn usage(pids: &[u32]) -> Usage {
    // Process, parent and ticks. Children that were reaped count through cutime and cstime.
    let mut all = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some(process) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        let Some((_, rest)) = stat.rsplit_once(')') else {
            continue;
        };
        let fields: Vec<u64> = rest
            .split_whitespace()
            .map(|field| field.parse().unwrap_or(0))
            .collect();
        all.push((
            process,
            fields[1] as u32,
            fields[11..15].iter().sum::<u64>(),
        ));
    }
    let mut tree = pids.to_vec();
    let mut at = 0;
    while let Some(&parent) = tree.get(at) {
        tree.extend(
            all.iter()
                .filter(|each| each.1 == parent)
                .map(|each| each.0),
        );
        at += 1;
    }
    let mut usage = Usage::default();
    for (process, _, ticks) in all.iter().filter(|each| tree.contains(&each.0)) {
        usage.cpu_s += *ticks as f64 / 100.0; // USER_HZ is 100 on every Linux ABI
        let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = resident.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
        usage.kib += kib.unwrap_or(0.0);
    }
    usage
}

/// This process's own CPU time.
pub fn own_cpu_s() -> f64 {
    clock_ns(ClockId::ProcessCPUTime) as f64 / 1e9
}

/// Returns the busy and total seconds of all CPUs. Steal time counts as busy.
pub fn machine_s() -> (f64, f64) {
    let text = fs::read_to_string("/proc/stat").unwrap_or_default();
    let line = text.lines().next().unwrap_or_default().split_whitespace();
    let ticks: Vec<f64> = line
        .skip(1)
        .take(8)
        .filter_map(|field| field.parse().ok())
        .collect();
    let all: f64 = ticks.iter().sum();
    let idle: f64 = ticks.iter().skip(3).take(2).sum();
    ((all - idle) / 100.0, all / 100.0)
}

const SOCKETS: usize = 100;
const BYTES: usize = 140;
const ROUNDS: usize = 11;
/// The number of sends to each socket per round.
const TIMES: usize = 20;

/// Measures the current machine speed: the CPU time in µs of one 140-byte `send` on the CPU
/// `server` to one of 100 sockets, which the CPU `client` reads. On a virtual machine this varies
/// by tens of percent with neighbours and CPU placement. Takes about 100 ms.
pub fn yardstick(server: usize, client: usize) -> io::Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (mut senders, mut readers) = (Vec::new(), Vec::new());
    for _ in 0..SOCKETS {
        readers.push(TcpStream::connect(listener.local_addr()?)?);
        senders.push(listener.accept()?.0);
    }
    for socket in &senders {
        socket.set_nodelay(true)?;
    }
    std::thread::scope(|scope| {
        let (done, all_read) = mpsc::channel();
        let reader = scope.spawn(move || read(&readers, client, &done));
        let sender = scope.spawn(move || -> io::Result<f64> {
            pin(server)?;
            let mut rounds = [0; ROUNDS];
            for round in &mut rounds {
                for _ in 0..TIMES {
                    let began = clock_ns(ClockId::ThreadCPUTime);
                    for socket in &senders {
                        send(socket, &[b'x'; BYTES], SendFlags::NOSIGNAL)?;
                    }
                    *round += clock_ns(ClockId::ThreadCPUTime) - began;
                    all_read.recv().map_err(io::Error::other)?;
                }
            }
            rounds.sort_unstable();
            Ok(rounds[ROUNDS / 2] as f64 / (SOCKETS * TIMES) as f64 / 1e3)
        });
        let measured = sender.join().expect("the sender does not panic");
        reader.join().expect("the reader does not panic")?;
        measured
    })
}

/// Reads from the sockets, and signals each time that all of them have received their bytes.
fn read(sockets: &[TcpStream], cpu: usize, done: &mpsc::Sender<()>) -> io::Result<()> {
    pin(cpu)?;
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    for (at, socket) in sockets.iter().enumerate() {
        let flags = epoll::EventFlags::IN | epoll::EventFlags::ET;
        watch(&epoll, socket, at as u64, flags)?;
    }
    let mut events = Vec::with_capacity(SOCKETS);
    let mut buf = vec![0; 64 * 1024];
    let mut got = 0;
    for time in 1..=ROUNDS * TIMES {
        while got < time * SOCKETS * BYTES {
            wait(&epoll, &mut events, None)?;
            for event in events.drain(..) {
                let socket = &sockets[event.data.u64() as usize];
                match recv(socket, &mut buf[..], RecvFlags::empty())?.0 {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    bytes => got += bytes,
                }
            }
        }
        // The receiver is gone if the sending thread failed.
        let _ = done.send(());
    }
    Ok(())
}
