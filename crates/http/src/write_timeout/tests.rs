use fanfare_host::RealClock;
use fanfare_host::simulated::pipe;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(70);

/// Returns a peer, and a stream whose buffer stays full until the peer reads four bytes.
fn connected() -> (Stream, Stream, Arc<RealClock>) {
    let (peer, stream) = pipe(4);
    assert_eq!(stream.try_write(b"full").unwrap(), 4);
    let clock = Arc::new(RealClock::new());
    let stream = with_write_timeout(&stream, clock.clone(), TIMEOUT);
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
    let (mut peer, mut stream, clock) = connected();
    for _ in 0..3 {
        let resumes = async {
            clock.sleep(TIMEOUT - Duration::from_secs(1)).await;
            peer.read_exact(&mut [0; 4]).await.unwrap();
        };
        let (written, ()) = tokio::join!(stream.write_all(b"news"), resumes);
        written.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_without_a_readiness_check_counts_as_progress() {
    let (mut peer, stream, clock) = connected();
    let wait = async |within: Duration| {
        let writable = stream.writable();
        tokio::select! { biased;
            given_up = writable => given_up.is_err(),
            () = clock.sleep(within) => false,
        }
    };
    assert!(!wait(Duration::from_millis(100)).await);
    peer.read_exact(&mut [0; 4]).await.unwrap();
    assert_eq!(stream.try_write(b"news").unwrap(), 4);
    clock.sleep(TIMEOUT + Duration::from_secs(1)).await;
    assert!(!wait(TIMEOUT - Duration::from_secs(1)).await);
}
