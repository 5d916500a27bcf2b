use super::*;

#[test]
fn the_fingerprint_ignores_the_order_of_patterns() {
    let config = |subscribe: [&str; 2], open| {
        let mut config = Config::default();
        config.auth.anonymous.subscribe = subscribe.map(str::to_owned).to_vec();
        config.insecure_open = open;
        config
    };
    let fingerprint = |config: &Config| access(config, None)();
    let one = fingerprint(&config(["a", "b"], false));
    assert_eq!(one, fingerprint(&config(["b", "a"], false)));
    assert_ne!(one, fingerprint(&config(["b", "c"], false)));
    assert_ne!(one, fingerprint(&config(["a", "b"], true)));
    let mut with_tenants = config(["a", "b"], false);
    with_tenants.auth.tenant_claim = "org".to_owned();
    assert_ne!(one, fingerprint(&with_tenants));
}

#[test]
fn allowed_hosts_include_the_advertised_name() {
    let config = Edge {
        allowed_hosts: vec!["Push.example".to_owned()],
        advertise: "N1:8080".to_owned(),
        ..Edge::default()
    };
    let hosts = hosts(&config);
    assert!(
        ["push.example", "n1"]
            .iter()
            .all(|name| hosts.iter().any(|host| host == name))
    );
}

#[test]
fn anonymous_access_restricts_hosts_unless_every_page_may_connect() {
    let accepted = |config: &Config| gateway(config, &Mode::default()).hosts;
    let mut config = Config::default();
    assert_eq!(accepted(&config), Hosts::Any);
    config.auth.anonymous.subscribe = vec!["news".to_owned()];
    assert!(matches!(accepted(&config), Hosts::Implicit(_)));
    config.edge.allowed_origins = vec!["*".to_owned()];
    assert_eq!(accepted(&config), Hosts::Any);
    config.edge.allowed_hosts = vec!["push.example".to_owned()];
    assert!(matches!(accepted(&config), Hosts::Listed(_)));
}
