//! Tests the call that asks a node how long work waits for its resources.

use fanfare_core::admission::Saturation;
use tonic::service::Routes;

use super::moved::Dns;
use super::*;

pub(super) const REPORTED: Saturation = Saturation {
    cpu: Duration::from_micros(1_500),
    disk_writes: Duration::from_millis(70),
    disk_reads: Duration::from_secs(1),
};

#[tokio::test(start_paused = true)]
async fn a_node_reports_its_saturation() {
    assert_eq!(pair().peer(2).saturation().await, Some(REPORTED));
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_reports_nothing() {
    let (_listener, address) = silent();
    let caller = local_state(1, view(&[(1, nowhere()), (2, address)]));
    let clients = clients(&caller, Arc::new(machine()));
    assert_eq!(clients.peer(NodeId(2)).unwrap().saturation().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_node_of_an_older_release_has_an_unknown_saturation_and_keeps_its_connection() {
    let old = serve(Routes::default());
    let caller = local_state(1, view(&[(1, nowhere()), (2, old.address.clone())]));
    let dns = Arc::new(Dns(Mutex::new(old.address.clone())));
    let clients = clients(&caller, dns.clone());
    let peer = clients.peer(NodeId(2)).unwrap();
    for _ in 0..3 {
        assert_eq!(peer.saturation().await, Some(Saturation::UNKNOWN));
        *dns.0.lock() = nowhere();
        tokio::time::advance(Duration::from_secs(1)).await;
    }
}
