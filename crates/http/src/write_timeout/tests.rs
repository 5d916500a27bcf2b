use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_host::RealClock;
use tokio::io::AsyncWriteExt as _;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(70);

/// A socket that is writable while `reads` is set. It never wakes a task.
#[derive(Default)]
struct Peer {
    reads: AtomicBool,
}

impl Socket for Peer {
    fn poll_read_ready(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Pending
    }
    fn try_read(&self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }
    fn poll_write_ready(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.reads.load(Ordering::Relaxed) {
            true => Poll::Ready(Ok(())),
            false => Poll::Pending,
        }
    }
    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        Ok(buf.len())
    }
    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        Ok(bufs.iter().map(|buf| buf.len()).sum())
    }
    fn shutdown_write(&self) -> io::Result<()> {
        Ok(())
    }
}

fn connected() -> (Arc<Peer>, Stream, Arc<RealClock>) {
    let peer = Arc::new(Peer::default());
    let clock = Arc::new(RealClock::new());
    let stream = with_write_timeout(&Stream::new(peer.clone()), clock.clone(), TIMEOUT);
    (peer, stream, clock)
}

#[tokio::test(start_paused = true)]
async fn a_write_times_out_when_the_peer_stops_reading() {
    let (_peer, mut stream, clock) = connected();
    let refused = stream.write_all(b"news").await.unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
    assert!(clock.now() >= TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_write_succeeds_when_a_slow_peer_resumes_in_time() {
    let (peer, mut stream, clock) = connected();
    for _ in 0..3 {
        peer.reads.store(false, Ordering::Relaxed);
        let resumes = async {
            clock.sleep(TIMEOUT - Duration::from_secs(1)).await;
            peer.reads.store(true, Ordering::Relaxed);
        };
        // The socket wakes no task, but `join!` polls the write again after the sleep.
        let (written, ()) = tokio::join!(stream.write_all(b"news"), resumes);
        written.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_without_a_readiness_check_counts_as_progress() {
    let (_peer, stream, clock) = connected();
    let wait = async |within: Duration| {
        let writable = stream.writable();
        tokio::select! { biased;
            given_up = writable => given_up.is_err(),
            () = clock.sleep(within) => false,
        }
    };
    assert!(!wait(Duration::from_millis(100)).await);
    assert_eq!(stream.try_write(b"news").unwrap(), 4);
    clock.sleep(TIMEOUT + Duration::from_secs(1)).await;
    assert!(!wait(TIMEOUT - Duration::from_secs(1)).await);
}
