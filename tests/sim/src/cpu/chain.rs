//! Records what caused each poll, and follows the causes back from a delivery to the request.
//!
//! - A poll that reads from a socket was caused by the poll that wrote the last of those bytes.
//! - Any other poll was caused by the one that put its task into the run queue. The queue is in order of
//!   arrival, so its length before and after each poll tells which one that was.
//! - A task that was queued between polls has yielded or slept, and continues its own previous poll.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::net::SocketAddr;
use std::panic::Location;
use std::time::Duration;

use tokio::task::Id;

thread_local! {
    static TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
}

/// One poll of a task.
#[derive(Clone, Debug)]
pub struct Poll {
    pub host: String,
    pub time: Duration,
    pub spawned_at: &'static Location<'static>,
    task: Id,
}

impl fmt::Display for Poll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (time, host, task) = (self.time, &self.host, self.task);
        write!(f, "{time:.3?} {host} task {task} of {}", self.spawned_at)
    }
}

#[derive(Clone, Copy)]
enum Cause {
    /// The index of an earlier poll.
    Poll(usize),
    Request,
}

/// The sender, the receiver, and the number of bytes up to a point of their connection.
pub(super) type Offset = (SocketAddr, SocketAddr, usize);

#[derive(Default)]
struct Trace {
    polls: Vec<(Poll, Option<Cause>)>,
    /// The index of the poll that is running.
    current: Option<usize>,
    /// For each task in the run queue, the poll that has put it there.
    queue: VecDeque<Option<usize>>,
    last_polls: HashMap<Id, usize>,
    /// The poll that has written the bytes that end at each offset.
    writes: BTreeMap<Offset, usize>,
    /// The client that has sent a request.
    publisher: Option<SocketAddr>,
    /// The last poll that has written to another client.
    delivery: Option<usize>,
}

/// Records the polls of all hosts until it is dropped. Their work must take no time, so that each
/// host empties its run queue before the next one runs.
pub struct Recording(());

impl Recording {
    pub fn start() -> Self {
        TRACE.set(Some(Trace::default()));
        Self(())
    }

    /// Returns the polls in series from the read of a client's request to the last write to another
    /// client. Returns `None` if that write goes back to something else, such as a timer.
    pub fn chain(&self) -> Option<Vec<Poll>> {
        TRACE.with_borrow(|trace| {
            let (trace, mut chain) = (trace.as_ref()?, Vec::new());
            let mut cause = Cause::Poll(trace.delivery?);
            while let Cause::Poll(index) = cause {
                let (poll, earlier) = &trace.polls[index];
                chain.push(poll.clone());
                cause = (*earlier)?;
            }
            chain.reverse();
            Some(chain)
        })
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        TRACE.set(None);
    }
}

fn record(change: impl FnOnce(&mut Trace)) {
    TRACE.with_borrow_mut(|trace| trace.as_mut().map(change));
}

#[cfg(tokio_unstable)]
fn queue_length() -> usize {
    let metrics = tokio::runtime::Handle::current().metrics();
    metrics.worker_local_queue_depth(0)
}

#[cfg(tokio_unstable)]
pub(super) fn before_poll(host: &str, task: &tokio::runtime::TaskMeta<'_>) {
    record(|trace| {
        // The task has already left the queue.
        trace.queue.resize(queue_length() + 1, None);
        let index = trace.polls.len();
        let previous = trace.last_polls.insert(task.id(), index);
        let cause = trace.queue.pop_front().flatten().or(previous);
        let poll = Poll {
            host: host.to_owned(),
            time: crate::clock::now(),
            spawned_at: task.spawned_at(),
            task: task.id(),
        };
        trace.polls.push((poll, cause.map(Cause::Poll)));
        trace.current = Some(index);
    });
}

#[cfg(tokio_unstable)]
pub(super) fn after_poll() {
    record(|trace| trace.queue.resize(queue_length(), trace.current.take()));
}

/// The connections of the clients' host come from the loopback address.
fn is_client(address: SocketAddr) -> bool {
    address.ip().is_loopback()
}

pub(super) fn on_write(end @ (_, to, _): Offset) {
    record(|trace| {
        trace.writes.extend(trace.current.map(|index| (end, index)));
        if is_client(to) && trace.publisher != Some(to) {
            trace.delivery = trace.current;
        }
    });
}

pub(super) fn on_read(end @ (from, to, _): Offset) {
    record(|trace| {
        let mut writes = trace.writes.range(end..=(from, to, usize::MAX));
        let mut cause = writes.next().map(|(_, writer)| Cause::Poll(*writer));
        if is_client(from) {
            (cause, trace.publisher) = (Some(Cause::Request), Some(from));
        }
        if let Some(index) = trace.current {
            trace.polls[index].1 = cause;
        }
    });
}
