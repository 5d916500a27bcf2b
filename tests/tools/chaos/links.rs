//! Faults in the traffic between nodes, injected by routing it through proxies in this process.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::wait;

use super::cluster::{Cluster, Container};
use super::proxy::{Proxy, ProxyFault};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The driver's address on the peers' network.
const GATEWAY: &str = "172.30.0.1:0";
/// The peer port.
pub(super) const PORT: &str = "7070";

/// Directed links between nodes that are routed through proxies.
#[derive(Default)]
pub(super) struct Links(Vec<Link>);

struct Link {
    proxy: Proxy,
    from: usize,
    /// The iptables rules that redirect the node's connections, each with its table.
    rules: [(&'static str, String); 2],
}

impl Links {
    /// Resets the connections between these pairs of nodes and routes new ones through proxies.
    /// After an error, the links opened so far must still be closed.
    pub(super) async fn open(
        &mut self,
        cluster: &Cluster,
        pairs: &[(usize, usize)],
        effect: ProxyFault,
    ) -> Result<()> {
        ensure!(!pairs.is_empty(), "no peer is healthy");
        for (from, to) in pairs.iter().copied() {
            let target: SocketAddr = format!("{}:{PORT}", cluster.nodes[to].peer).parse()?;
            let proxy = Proxy::open(GATEWAY.parse()?, target, effect).await?;
            // Match the node's address on the peer network: a node that is disconnected from that
            // network must not reach the proxy either.
            let own = &cluster.nodes[from].peer;
            let there = format!("-p tcp -s {own} -d {} --dport {PORT}", target.ip());
            let rules = [
                (
                    "nat",
                    format!("{there} -j DNAT --to-destination {}", proxy.address()),
                ),
                // Only existing connections still have the original address here. Resets are let
                // through so that the other end sees the connection close.
                (
                    "filter",
                    format!("{there} ! --tcp-flags RST RST -j REJECT --reject-with tcp-reset"),
                ),
            ];
            self.0.push(Link { proxy, from, rules });
            let rules = self.0.last().map(|link| &link.rules);
            for (table, rule) in rules.into_iter().flatten() {
                change(&cluster.nodes[from], "-A", table, rule).await?;
            }
        }
        Ok(())
    }

    /// Waits until each proxy has applied its fault at least once.
    pub(super) async fn until_applied(&self) -> Result<()> {
        wait::until("traffic through the proxies", TIMEOUT, || async {
            let idle = self.0.iter().position(|link| link.proxy.met() == 0);
            ensure!(idle.is_none(), "no traffic was affected by proxy {idle:?}");
            Ok(())
        })
        .await
    }

    /// Restores direct routing, which closes the proxied connections.
    pub(super) async fn close(self, cluster: &Cluster) -> Result<()> {
        for link in self.0 {
            let node = &cluster.nodes[link.from];
            for (table, rule) in &link.rules {
                let Err(why) = change(node, "-D", table, rule).await else {
                    continue;
                };
                // The rules of a node that exited are gone with its namespace.
                if node.pid().await.is_ok() {
                    let list = ["iptables", "-w", "-t", table, "-S", "OUTPUT"];
                    let left = node.inside(&list).await?;
                    let port = format!("--dport {PORT}");
                    ensure!(!left.contains(&port), "a rule was not removed: {why:#}");
                }
            }
        }
        Ok(())
    }
}

async fn change(node: &Container, how: &str, table: &str, rule: &str) -> Result<()> {
    let words: Vec<&str> = rule.split(' ').collect();
    let change = ["iptables", "-w", "-t", table, how, "OUTPUT"];
    node.inside(&[&change[..], &words].concat()).await?;
    Ok(())
}

/// Returns the links in both directions between one node and all others.
pub(super) fn around(cluster: &Cluster, at: usize) -> Vec<(usize, usize)> {
    let out = out_of(cluster, at);
    let back: Vec<_> = out.iter().map(|(from, to)| (*to, *from)).collect();
    [out, back].concat()
}

/// Returns the links from one node to all other healthy nodes.
pub(super) fn out_of(cluster: &Cluster, at: usize) -> Vec<(usize, usize)> {
    let others = cluster.which(|node| node.up && node.healthy);
    let others = others.into_iter().filter(|other| *other != at);
    others.map(|other| (at, other)).collect()
}

/// Returns the links between all healthy nodes, in both directions.
pub(super) fn all(cluster: &Cluster) -> Vec<(usize, usize)> {
    let from = cluster.which(|node| node.up && node.healthy);
    from.into_iter()
        .flat_map(|at| out_of(cluster, at))
        .collect()
}
