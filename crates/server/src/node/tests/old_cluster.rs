//! A cluster has grown from n0, whose settings lead to no other node. Then n0 loses its disk.

use tokio::time::{sleep, timeout};

use super::network::{Site, address, config, founding, peer, send};
use super::*;

const PUBLISH: &str = "POST /v1/publish?topic=news";
const INIT: &str = "POST /cluster/init?shards=1";
/// Several times as long as a node needs to hear and to check its callers.
const A_WHILE: Duration = Duration::from_secs(10);

fn single_node() -> Mode {
    Mode {
        is_deployed: true,
        ..founding()
    }
}

fn deployed() -> Mode {
    Mode {
        is_deployed: true,
        ..Mode::default()
    }
}

impl Process {
    async fn until_ready(self) -> Self {
        let ready = timeout(TEST_TIMEOUT, self.node.ready()).await.unwrap();
        ready.map_err(|fatal| fatal.0).unwrap();
        self
    }

    /// Waits until the node has to stop, and returns its reason.
    async fn reason_to_stop(self) -> String {
        let fatal = timeout(A_WHILE, self.node.ended()).await;
        let why = format!("{:#}", fatal.expect("the node keeps running").0);
        self.stopped().await;
        why
    }

    async fn keeps_running(&self) {
        let ended = timeout(A_WHILE, self.node.ended()).await;
        assert!(ended.is_err(), "{ended:?}");
    }

    fn remarks(&self) -> String {
        self.node.health().remarks().join("\n")
    }
}

/// Starts n0 with `--single-node`.
async fn start_alone(site: &Site, disk: &MemDisk) -> Process {
    site.start(0, disk, config(0, &[]), single_node()).await
}

async fn join(site: &Site, node: u16, disk: &MemDisk) -> Process {
    site.start(node, disk, config(node, &[0]), deployed()).await
}

/// Returns the three nodes of the grown cluster, and their disks.
async fn grown(site: &Site) -> ([Process; 3], [MemDisk; 3]) {
    let disks = [(); 3].map(|()| MemDisk::new());
    let n0 = start_alone(site, &disks[0]).await.until_ready().await;
    let n1 = join(site, 1, &disks[1]).await.until_ready().await;
    let n2 = join(site, 2, &disks[2]).await.until_ready().await;
    let metadata = n0.node.metadata().unwrap();
    let votes = async {
        while metadata.status().voters.len() < 3 {
            sleep(100 * LATENCY).await;
        }
    };
    timeout(TEST_TIMEOUT, votes).await.unwrap();
    ([n0, n1, n2], disks)
}

#[tokio::test(start_paused = true)]
async fn an_empty_single_node_stops_before_it_acknowledges_anything() {
    let site = Site::new();
    let ([n0, _n1, _n2], disks) = grown(&site).await;
    n0.stopped().await;
    let empty = MemDisk::new();
    let n0 = start_alone(&site, &empty).await;
    let (response, _) = send(&site, address(0, 0), PUBLISH).await;
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
    let why = n0.reason_to_stop().await;
    for part in ["No second cluster", &peer(1), "cluster replace n0"] {
        assert!(why.contains(part), "{why}");
    }
    // Nothing has been recorded against the node, which returns with its disk.
    start_alone(&site, &disks[0]).await.until_ready().await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_node_that_is_its_only_seed_refuses_init_and_stops() {
    let site = Site::new();
    let ([n0, _n1, _n2], _) = grown(&site).await;
    n0.stopped().await;
    let n0 = site
        .start(0, &MemDisk::new(), config(0, &[0]), deployed())
        .await;
    let (response, _) = send(&site, address(0, 3), INIT).await;
    assert!(response.contains("No second cluster"), "{response}");
    assert!(n0.reason_to_stop().await.contains("No second cluster"));
}

#[tokio::test(start_paused = true)]
async fn an_edge_node_leads_an_empty_node_to_its_old_cluster_but_does_not_stop_it() {
    let site = Site::new();
    let (nodes, disks) = grown(&site).await;
    let edge = Config {
        role: Role::Edge,
        ..config(3, &[1])
    };
    let edge = site.start(3, &MemDisk::new(), edge, deployed()).await;
    let _edge = edge.until_ready().await;
    for node in nodes {
        node.stopped().await;
    }
    // This storage node responds, but sends no heartbeat after its first.
    let times = fanfare_cluster::Times {
        heartbeat: Duration::from_secs(3_600),
        ..fanfare_cluster::Times::default()
    };
    let silent = Mode {
        times: Some(times),
        ..deployed()
    };
    let n1 = site.start(1, &disks[1], config(1, &[0]), silent).await;
    n1.keeps_running().await;
    let n0 = start_alone(&site, &MemDisk::new()).await;
    assert!(n0.reason_to_stop().await.contains("No second cluster"));

    n1.stopped().await;
    let n0 = start_alone(&site, &MemDisk::new()).await;
    n0.until_ready().await.keeps_running().await;
}

#[tokio::test(start_paused = true)]
async fn a_second_cluster_stops_at_every_start_for_as_long_as_the_old_one_calls() {
    let site = Site::new();
    let (nodes, disks) = grown(&site).await;
    for node in nodes {
        node.stopped().await;
    }
    let second = MemDisk::new();
    let n0 = start_alone(&site, &second).await.until_ready().await;
    let n1 = join(&site, 1, &disks[1]).await;
    let why = n0.reason_to_stop().await;
    assert!(
        why.contains("acknowledged since then are only in /data"),
        "{why}"
    );

    let n0 = start_alone(&site, &second).await;
    let (response, _) = send(&site, address(0, 0), PUBLISH).await;
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
    assert_eq!(n0.reason_to_stop().await, why);

    n1.stopped().await;
    let n0 = start_alone(&site, &second).await.until_ready().await;
    n0.keeps_running().await;
}

#[tokio::test(start_paused = true)]
async fn a_second_cluster_does_not_stop_the_node_that_has_its_disk_again() {
    let (site, real) = (Site::new(), MemDisk::new());
    start_alone(&site, &real)
        .await
        .until_ready()
        .await
        .stopped()
        .await;
    let ([n0, _n1, _n2], _) = grown(&site).await;
    n0.stopped().await;
    let n0 = start_alone(&site, &real).await.until_ready().await;
    n0.keeps_running().await;
    assert!(n0.remarks().contains("another cluster of the same name"));
}

#[tokio::test(start_paused = true)]
async fn an_unrelated_cluster_does_not_stop_a_node_at_a_reused_address() {
    let site = Site::new();
    let ([n0, _n1, _n2], _) = grown(&site).await;
    n0.stopped().await;
    let other_name = Config {
        cluster: "other".to_owned(),
        ..config(0, &[])
    };
    // Two installations of a chart have the same names, but not the same host names.
    let mut other_host = config(0, &[]);
    other_host.peer.advertise = "n0.other:7070".to_owned();
    for config in [other_name, other_host] {
        let n0 = site.start(0, &MemDisk::new(), config, single_node()).await;
        let n0 = n0.until_ready().await;
        n0.keeps_running().await;
        assert_eq!(n0.remarks(), "");
        n0.stopped().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_configured_to_be_alone_warns_once_its_cluster_has_grown() {
    let (site, disk) = (Site::new(), MemDisk::new());
    let n0 = start_alone(&site, &disk).await.until_ready().await;
    assert_eq!(n0.remarks(), "");
    let n1 = join(&site, 1, &MemDisk::new()).await.until_ready().await;
    assert!(n0.remarks().contains("it runs with `--single-node`"));
    assert_eq!(n1.remarks(), "");
    n0.stopped().await;
    for (seeds, warns) in [(&[0][..], true), (&[0, 1], false)] {
        let n0 = site.start(0, &disk, config(0, seeds), deployed()).await;
        let n0 = n0.until_ready().await;
        assert_eq!(n0.remarks().contains("name no other node"), warns);
        n0.stopped().await;
    }
}
