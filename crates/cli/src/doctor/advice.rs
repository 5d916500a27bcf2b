//! The faults that can occur on the network path to a node, and how to fix them in each proxy.

/// A kind of fault. Scripts depend on the names, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// No node responds.
    Unreachable,
    /// A node rejected a request that should be allowed.
    Refused,
    /// The WebSocket handshake fails.
    NoUpgrade,
    /// Data that the node has sent is held back.
    Buffering,
    /// A response starts late, but does arrive.
    SlowFirstByte,
    /// Acknowledged messages arrive late, because the node is short of resources.
    Slow,
    /// A stream was closed although it was never idle for longer than the heartbeat interval.
    IdleCut,
}

impl Fault {
    #[cfg(test)]
    pub(super) const ALL: [Self; 7] = [
        Self::Unreachable,
        Self::Refused,
        Self::NoUpgrade,
        Self::Buffering,
        Self::SlowFirstByte,
        Self::Slow,
        Self::IdleCut,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Refused => "refused",
            Self::NoUpgrade => "no_upgrade",
            Self::Buffering => "buffering",
            Self::SlowFirstByte => "slow_first_byte",
            Self::Slow => "slow",
            Self::IdleCut => "idle_cut",
        }
    }

    /// Describes the effect on users.
    pub(super) fn means(self) -> &'static str {
        match self {
            Self::Unreachable => "no node responds here: clients cannot connect",
            Self::Refused => "the node responds, but refuses the request",
            Self::NoUpgrade => "WebSocket clients cannot connect",
            Self::Buffering => "messages are buffered on the way: they arrive late or never",
            Self::SlowFirstByte => "streams start late: pages look dead at first",
            Self::Slow => "the node is slow: messages arrive late",
            Self::IdleCut => "idle connections are cut: clients reconnect again and again",
        }
    }

    /// Returns the suggested fixes, as pairs of a component (the node or a proxy) and a change.
    fn remedies(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let lines = match self {
            Self::Unreachable => "\
edge: is it running, and listening on more than loopback (`edge.listen`)?
nginx: `proxy_pass http://EDGE:8080;` in the location of these paths
nginx: if it returns 502 now and then: no `http_503` in `proxy_next_upstream`, which treats healthy nodes as \
  failed
HAProxy: `server edge1 EDGE:8080 check` in the backend of these paths
Caddy: `reverse_proxy EDGE:8080` for these paths, with `health_uri` instead of `fail_duration`, which counts \
  connections that clients closed",
            Self::Refused => "\
edge: `fanfare errors CODE` explains the code
nginx: `proxy_set_header Host $http_host;` (`$host` lacks the port, which is needed to check a page's \
  origin), and add that host to `edge.allowed_hosts`
HAProxy: add the public host name to `edge.allowed_hosts`
Caddy: add the public host name to `edge.allowed_hosts`",
            Self::NoUpgrade => "\
edge: does a firewall or other software on its machine inspect connections?
nginx: `proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection \
  $connection_upgrade;` with `map $http_upgrade $connection_upgrade { default upgrade; '' ''; }`
HAProxy: `mode http`, and no `http-request del-header Upgrade` on these paths
Caddy: `reverse_proxy` passes upgrades, unless it has `header_up -Upgrade` or a transport with `versions h2c`",
            Self::Buffering => "\
edge: a node that is short of CPU looks the same: see `fanfare top`
nginx: `proxy_buffering off;` in the location, `gzip off;` there, and no X-Accel-Buffering in \
  `proxy_ignore_headers`
HAProxy: no `compression` and no `http-response wait-for-body` on these paths
Caddy: `flush_interval -1` in `reverse_proxy`, no `encode` on these paths",
            Self::Slow => "\
edge: is its machine short of CPU, or is its disk slow? `fanfare top` and `fanfare cluster status` show which \
  node is behind",
            Self::SlowFirstByte => "\
edge: does every shard have a leader (`fanfare cluster status`)? Without one, streams start up to 5 s late. \
  Otherwise: is its machine short of CPU?
nginx: `proxy_buffering off;`, and no slow `auth_request`
HAProxy: do requests wait for a connection? See `timeout queue` and `maxconn`
Caddy: `flush_interval -1` in `reverse_proxy`",
            Self::IdleCut => "\
edge: was it restarted during the test? See its log, and `GEN` in `fanfare cluster status`
nginx: `proxy_read_timeout 75s;` (and `proxy_send_timeout`) in the location
HAProxy: `timeout tunnel 1h` for WebSocket, `timeout server 75s` and `timeout client 75s` for the rest
Caddy: no `stream_timeout` in `reverse_proxy`, and the `read_timeout` of its transport above 75s
cloud: raise the load balancer's idle timeout above 60 s",
        };
        lines.lines().filter_map(|line| line.split_once(": "))
    }

    /// Returns the corresponding fault for a direct connection, where no proxy can be buffering.
    pub(super) fn when_direct(self) -> Self {
        match self == Self::Buffering {
            true => Self::Slow,
            false => self,
        }
    }

    /// Returns the fixes that apply to the proxy that identified itself, or those for all proxies
    /// if it is unknown. For a direct connection, returns only the fixes for the node.
    pub(super) fn remedies_for(
        self,
        proxy: Option<&str>,
        direct: bool,
    ) -> Vec<(&'static str, &'static str)> {
        let server_header = proxy.unwrap_or_default().to_lowercase();
        let mut names = ["nginx", "haproxy", "caddy"].into_iter();
        let known = names.find(|name| server_header.contains(name));
        let fits = |(who, _): &(&str, &str)| {
            let its_own = known.is_none_or(|name| who.to_lowercase() == name);
            *who == "edge" || (!direct && its_own)
        };
        self.remedies().filter(fits).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_has_a_directive_for_each_proxy() {
        for fault in Fault::ALL {
            let own = fault.remedies_for(Some("nginx"), true);
            assert!(!own.is_empty() && own.iter().all(|row| row.0 == "edge"));
            if fault == Fault::Slow {
                continue;
            }
            for proxy in ["nginx", "HAProxy", "Caddy"] {
                let found = fault.remedies().any(|row| row.0 == proxy);
                assert!(found, "{} lacks {proxy}", fault.name());
            }
        }
        let stable: Vec<&str> = Fault::ALL.iter().map(|fault| fault.name()).collect();
        let names = "unreachable refused no_upgrade buffering slow_first_byte slow idle_cut";
        assert_eq!(stable.join(" "), names);
    }

    #[test]
    fn nginx_advice_matches_the_shipped_configuration() {
        let shipped = include_str!("../../../../deploy/nginx/fanfare.conf");
        let shipped = shipped.replace("$fanfare_connection", "$connection_upgrade");
        let rows = Fault::ALL.into_iter().flat_map(Fault::remedies);
        let rows = rows.filter(|row| row.0 == "nginx");
        let spelled = rows.flat_map(|row| row.1.split('`').skip(1).step_by(2));
        let whole = spelled.filter(|text| text.ends_with(';') && !text.starts_with("proxy_pass"));
        let mut directives = 0;
        for directive in whole.flat_map(|text| text.split_inclusive(';')) {
            assert!(shipped.contains(directive.trim()), "{directive}");
            directives += 1;
        }
        assert!(directives > 5, "{directives}");
    }

    #[test]
    fn a_proxy_that_names_itself_gets_its_own_advice() {
        let only = |proxy| Fault::Buffering.remedies_for(proxy, false);
        let nginx = only(Some("nginx/1.26"));
        assert!(nginx.len() == 2 && nginx[1].1.contains("proxy_buffering off"));
        assert_eq!(only(Some("1.1 Caddy"))[1].0, "Caddy");
        assert!(only(None).len() > 2);
        assert_eq!(Fault::Buffering.when_direct(), Fault::Slow);
    }
}
