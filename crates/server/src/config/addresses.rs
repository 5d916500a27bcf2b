//! Addresses of a configuration: taken as people write them, completed, and held against each other.

use std::net::{IpAddr, SocketAddr};

use super::Config;
use super::validate::Problem;

impl Config {
    /// Several seeds may stand in one text, and each may look like a URL.
    pub(super) fn divide_seeds(&mut self) {
        let seeds = self.seeds.iter();
        let each = seeds.flat_map(|text| text.split(|c: char| c.is_whitespace() || c == ','));
        self.seeds = each
            .map(|seed| {
                let schemes = ["http://", "https://"].into_iter();
                let bare = schemes.fold(seed, |seed, scheme| seed.trim_start_matches(scheme));
                bare.trim_end_matches('/').to_owned()
            })
            .filter(|seed| !seed.is_empty())
            .collect();
    }

    /// A node that listens everywhere is reached by its clients and operators under the name by which other nodes know
    /// it, unless it is told another one.
    pub(super) fn advertise(&mut self) {
        let host = match self.peer.advertise.rsplit_once(':') {
            Some((host, _)) => host.to_owned(),
            None => match self.peer.listen.ip() {
                IpAddr::V4(ip) => ip.to_string(),
                IpAddr::V6(ip) => format!("[{ip}]"),
            },
        };
        let of = |listen: SocketAddr, advertise: &mut String| {
            if advertise.is_empty() && listen.ip().is_unspecified() && listen.port() > 0 {
                *advertise = format!("{host}:{}", listen.port());
            }
        };
        of(self.edge.listen, &mut self.edge.advertise);
        of(self.grpc.listen, &mut self.grpc.advertise);
        of(self.ops.listen, &mut self.ops.advertise);
    }

    /// A port that two endpoints of the node want: the second could not listen.
    pub(super) fn taken_twice(&self) -> Vec<Problem> {
        let all = self.listeners();
        let each = all.iter().enumerate().filter_map(|(at, (key, listen, _))| {
            let first = all[..at]
                .iter()
                .find(|(_, other, _)| collide(*listen, *other));
            first.map(|(other, ..)| {
                Problem::new(
                    &format!("{key}.listen"),
                    format!("`{listen}` is already used by `{other}.listen`: choose another port"),
                )
            })
        });
        each.collect()
    }

    /// What keeps no node from starting and is hardly meant.
    pub fn doubts(&self) -> Vec<String> {
        let others = self.listeners();
        let others = others.iter().filter(|(key, ..)| *key != "peer");
        let each = self.seeds.iter().filter_map(|seed| {
            let is = |listen: &SocketAddr, advertise: &str| {
                seed == advertise || *seed == listen.to_string()
            };
            let mut others = others.clone();
            let (key, ..) = others.find(|(_, listen, advertise)| is(listen, advertise))?;
            Some(format!(
                "the seed {seed} is the `{key}` port of this node: seeds are the `peer` addresses of nodes"
            ))
        });
        each.chain(self.edge.origin_warnings()).collect()
    }

    fn listeners(&self) -> [(&'static str, SocketAddr, &str); 4] {
        [
            ("edge", self.edge.listen, &self.edge.advertise),
            ("grpc", self.grpc.listen, &self.grpc.advertise),
            ("peer", self.peer.listen, &self.peer.advertise),
            ("ops", self.ops.listen, &self.ops.advertise),
        ]
    }
}

/// True if one cannot listen while the other does. Port 0 is any that is free.
fn collide(a: SocketAddr, b: SocketAddr) -> bool {
    // Other systems may let one listen at an address while another does everywhere.
    let everywhere = cfg!(target_os = "linux")
        && a.is_ipv4() == b.is_ipv4()
        && (a.ip().is_unspecified() || b.ip().is_unspecified());
    a.port() > 0 && a.port() == b.port() && (a.ip() == b.ip() || everywhere)
}
