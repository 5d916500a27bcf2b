//! Tests of valid and invalid configurations.

mod dialects;
mod written;

use super::*;

const GOOD: &str = r#"
cluster = "prod"
name = "n1"
data = "/var/lib/fanfare"
seeds = ["n1:7070", "n2:7070"]
insecure_open = true

[peer]
listen = "0.0.0.0:7070"
advertise = "n1:7070"
"#;

fn layers(text: &str) -> Layers {
    let mut layers = Layers::default();
    layers.file("node.toml", text);
    layers
}

fn problems(layers: Layers) -> Vec<(String, String)> {
    let Problems(all) = layers.resolve().unwrap_err();
    all.into_iter().map(|p| (p.key, p.what)).collect()
}

fn problem_keys(text: &str) -> Vec<String> {
    let all = problems(layers(text));
    all.into_iter().map(|(key, _)| key).collect()
}

#[test]
fn the_history_settings_have_units_and_limits() {
    let history = |keys: &str| format!("{GOOD}\n[history]\n{keys}");
    let good = history("disk = \"200GiB\"\nscrub_every = \"1d\"\ncopy_rate = \"8MiB\"");
    let read = layers(&good).resolve().unwrap().history;
    assert_eq!(
        (read.disk, read.scrub_every.as_secs(), read.copy_rate),
        (200 << 30, 86_400, 8 << 20)
    );
    let bad = history("disk = 200\nscrub_every = \"0s\"\ncopy_rate = 0");
    assert_eq!(
        problem_keys(&bad),
        ["history.disk", "history.scrub_every", "history.copy_rate"]
    );
}

#[test]
fn a_zone_is_a_name_or_empty() {
    let with = |zone: &str| {
        let mut all = layers(GOOD);
        all.environment([("FANFARE_ZONE".to_owned(), zone.to_owned())]);
        all
    };
    for good in ["", "1", "eu-west-1a"] {
        assert_eq!(with(good).resolve().unwrap().zone, good);
    }
    for bad in ["rack 1", "a.b", &"z".repeat(65)] {
        assert_eq!(problems(with(bad))[0].0, "zone");
    }
}

#[test]
fn later_layers_win() {
    let mut all = layers(GOOD);
    let var = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    all.environment([
        var("FANFARE_EDGE__MAX_SESSIONS", "7"),
        var("FANFARE_NAME", "env"),
        var("FANFARE_URL", "http://elsewhere"),
        var("HOME", "/"),
    ]);
    all.flag("name", "flag");
    assert_eq!(all.source("name"), Source::Flag);
    let line = |line| Source::File {
        name: "node.toml".to_owned(),
        line,
    };
    assert_eq!(all.source("cluster"), line(2));
    assert_eq!(all.source("peer.listen"), line(9));
    let config = all.resolve().unwrap();
    assert_eq!(
        (config.name.as_str(), config.edge.max_sessions),
        ("flag", 7)
    );
    assert_eq!(config.peer.advertise, "n1:7070");
    assert_eq!(config.edge.hello_timeout, Duration::from_secs(10));
}

#[test]
fn all_problems_are_reported_together() {
    let text = "name = \"n 1\"\nseeds = [\"nowhere\"]\n[edge]\nmax_sessions = \"many\"\nheader_timeout = \"soon\"";
    let keys = problem_keys(text);
    for key in [
        "cluster",
        "name",
        "data",
        "seeds",
        "edge.max_sessions",
        "edge.header_timeout",
        "insecure_open",
    ] {
        assert!(
            keys.iter().any(|k| k == key),
            "{key} is missing in {keys:?}"
        );
    }
}

#[test]
fn a_size_is_a_number_of_bytes_or_has_a_unit() {
    let text =
        "[edge]\ntail_bytes = \"64MiB\"\npublish_bytes = 1048576\n[log]\nreserve = \"1.5 GiB\"";
    let mut all = layers(&format!("{GOOD}\n{text}"));
    all.environment([("FANFARE_HISTORY__BUDGET".to_owned(), "2GB".to_owned())]);
    let print = all.settings();
    let shown = |key: &str| {
        print
            .iter()
            .find(|s| s.key == key)
            .unwrap()
            .value
            .to_string()
    };
    assert_eq!(shown("edge.tail_bytes"), "\"64MiB\"");
    assert_eq!(shown("edge.waiting_bytes"), "134217728");
    let config = all.resolve().unwrap();
    assert_eq!(
        (config.edge.tail_bytes, config.edge.publish_bytes),
        (64 << 20, 1 << 20)
    );
    assert_eq!(
        (config.log.reserve, config.history.budget),
        (3 << 29, 2_000_000_000)
    );
    for wrong in ["\"much\"", "\"-1\"", "-1", "true", "\"\""] {
        let found = problems(layers(&format!("{GOOD}\n[log]\nreserve = {wrong}")));
        assert_eq!(found.len(), 1, "{wrong}: {found:?}");
        assert!(found[0].1.contains("256MiB"), "{wrong}: {found:?}");
    }
}

#[test]
fn the_election_timeout_covers_several_heartbeats() {
    let with = |election: &str| layers(&format!("{GOOD}\n[raft]\nelection = \"{election}\""));
    for (election, sound) in [("499ms", false), ("2s", true), ("61s", false)] {
        let resolved = with(election).resolve();
        assert_eq!(resolved.is_ok(), sound, "{election}");
    }
}

#[test]
fn one_mistake_is_reported_as_one_problem() {
    // Each row replaces a part of a valid file.
    for (part, mistake, key, advice) in [
        (
            "advertise",
            "listem = 1\nadvertise",
            "peer.listem",
            "did you mean `peer.listen`?",
        ),
        (
            "insecure_open = true",
            "",
            "insecure_open",
            "--insecure-open",
        ),
        (
            "advertise",
            "votes_only = true\nadvertise",
            "peer.votes_only",
            "did you mean `votes_only`? Put that key before the first table",
        ),
        (
            "advertise",
            "edge.max_sessions = 5\nadvertise",
            "peer.edge.max_sessions",
            "Put `max_sessions` into the table `[edge]`",
        ),
        ("\"prod\"", "7", "cluster", "expected a string"),
        ("\"prod\"", "", "node.toml", "line 2: "),
    ] {
        let found = problems(layers(&GOOD.replace(part, mistake)));
        let [(found_key, what)] = &found[..] else {
            panic!("{mistake}: {found:?}")
        };
        assert!(found_key == key && what.contains(advice), "{found:?}");
    }
}

#[test]
fn a_key_that_is_already_set_is_not_suggested() {
    let found = problems(layers(&format!("{GOOD}\n[pusher]\ncluster = \"mt1\"")));
    assert_eq!(found[0].0, "pusher.cluster");
    assert!(!found[0].1.contains("`cluster`"), "{found:?}");
}

#[test]
fn a_duplicate_table_is_named() {
    let twice = "[edge]\nlisten = \"0.0.0.0:8080\"\n\n[edge]\ncleartext = true\n";
    let message = layers(twice).resolve().unwrap_err().to_string();
    for part in ["line 4: ", "edge", "already in the file"] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn a_problem_names_its_source() {
    let mut all = layers(&GOOD.replace("advertise", "advertize"));
    all.environment([("FANFARE_LOG__SEGMENT".to_owned(), "7".to_owned())]);
    let text = all.resolve().unwrap_err().to_string();
    assert!(
        text.contains("`peer.advertize` (node.toml:10): unknown key"),
        "{text}"
    );
    let segment = "`log.segment` (environment FANFARE_LOG__SEGMENT): must be";
    assert!(text.contains(segment), "{text}");
    let broken = layers("cluster = \"a\"\nname = \n").resolve().unwrap_err();
    assert!(
        broken.to_string().contains("`node.toml`: line 2: "),
        "{broken}"
    );
}

#[test]
fn every_setting_has_its_value_and_where_it_came_from() {
    let mut all = layers(&format!("{GOOD}[edge]\nper_ip = {{ requests = 5 }}\n"));
    all.environment([("FANFARE_EDGE__ALLOWED_HOSTS".to_owned(), "a,b".to_owned())]);
    all.flag("name", "flag");
    let settings = all.settings();
    let keys: Vec<&str> = settings.iter().map(|s| s.key.as_str()).collect();
    assert_eq!(keys, super::layers::all_keys());
    let of = |key: &str| {
        let found = settings.iter().find(|setting| setting.key == key).unwrap();
        format!("{} from {}", found.value, found.source)
    };
    assert_eq!(of("name"), "\"flag\" from flag");
    assert_eq!(of("edge.per_ip.requests"), "5 from node.toml:12");
    let hosts = "[\"a\", \"b\"] from environment FANFARE_EDGE__ALLOWED_HOSTS";
    assert_eq!(of("edge.allowed_hosts"), hosts);
    assert_eq!(of("edge.hello_timeout"), "\"10s\" from default");
}

#[test]
fn secrets_are_distinguished_from_their_files() {
    use super::layers::is_secret;
    assert!(is_secret("auth.join_token") && is_secret("token") && is_secret("a.api_key"));
    assert!(is_secret("centrifugo.proxy.static_headers"));
    assert!(!is_secret("join_token_file") && !is_secret("peer.tls.key") && !is_secret("name"));
}

#[test]
fn every_key_is_documented() {
    let page = include_str!("../../../../docs/configuration.md");
    for key in super::layers::all_keys() {
        assert!(
            page.contains(&format!("| `{key}` |")),
            "docs/configuration.md lacks `{key}`"
        );
    }
}

#[test]
fn proxy_settings_are_parsed() {
    let edge = "[edge]\nbase_path = \"/push\"\ntrusted_proxies = [\"10.0.0.0/8\", \"::1\"]\n";
    let config = layers(&format!("{GOOD}{edge}per_ip = {{ requests = 5 }}\n"));
    assert_eq!(config.resolve().unwrap().edge.per_ip.requests, 5);
    let edge = "[edge]\nbase_path = \"/push/\"\ntrusted_proxies = [\"10.0.0.0/40\"]\n";
    let keys = problem_keys(&format!("{GOOD}{edge}"));
    assert_eq!(keys, ["edge.base_path", "edge.trusted_proxies"]);
}

#[test]
fn log_settings_are_available_despite_other_problems() {
    let text = "name = \"n 1\"\n[logs]\nformat = \"json\"\nfilter = \"warn\"";
    let logs = layers(text).logs();
    assert_eq!(
        (logs.format, logs.filter.as_str()),
        (LogFormat::Json, "warn")
    );
    // An invalid filter falls back to the default, so that the error can be logged.
    let bad = "[logs]\nformat = \"yaml\"\nfilter = \"a=b=c\"";
    assert_eq!(layers(bad).logs(), Logs::default());
    let keys = problem_keys(bad);
    assert!(
        ["logs.format", "logs.filter"]
            .iter()
            .all(|key| keys.iter().any(|k| k == key)),
        "{keys:?}"
    );
}

#[test]
fn a_node_that_listens_on_all_interfaces_advertises_one_name() {
    let listens = "[edge]\nlisten = \"0.0.0.0:8080\"\n[grpc]\nlisten = \"[::]:9090\"\nadvertise = \"push:1\"\n";
    let config = layers(&format!("{GOOD}{listens}")).resolve().unwrap();
    assert_eq!(config.edge.advertise, "n1:8080");
    assert_eq!(config.grpc.advertise, "push:1");
    assert_eq!(
        config.ops.advertise, "",
        "only local clients reach a loopback port"
    );
    // The peer address may be an IP address instead of a name.
    let peer = GOOD.replace("0.0.0.0:7070", "10.0.0.5:7070");
    let peer = peer.replace("advertise = \"n1:7070\"", "");
    let config = layers(&format!("{peer}{listens}")).resolve().unwrap();
    assert_eq!(config.edge.advertise, "10.0.0.5:8080");
}

#[test]
fn an_entry_may_hold_several_seeds_or_look_like_a_url() {
    let written = r#"["n1:7070, n2:7070 n3:7070", "http://n4:7070/", "https://[::1]:7070"]"#;
    let text = GOOD.replace(r#"["n1:7070", "n2:7070"]"#, written);
    let seeds = layers(&text).resolve().unwrap().seeds;
    assert_eq!(
        seeds.join(" "),
        "n1:7070 n2:7070 n3:7070 n4:7070 [::1]:7070"
    );
}

#[test]
fn a_seed_that_is_a_client_port_causes_a_warning() {
    let text = GOOD.replace("n2:7070", "n1:8080");
    let edge = "[edge]\nlisten = \"0.0.0.0:8080\"\n";
    let doubts = layers(&format!("{text}{edge}")).resolve().unwrap().doubts();
    let [doubt] = &doubts[..] else {
        panic!("{doubts:?}")
    };
    assert!(doubt.contains("n1:8080 is the `edge` port"), "{doubt}");
    assert_eq!(layers(GOOD).resolve().unwrap().doubts(), [""; 0]);
}

#[test]
fn the_tenant_claim_and_its_placeholder_belong_together() {
    let resolve = |claim: &str, section: &str| {
        let auth = format!(
            "[auth]\ntenant_claim = \"{claim}\"\n[auth.{section}]\npublish = [\"t.{{tenant}}.>\"]\n"
        );
        let config = layers(&format!("{GOOD}{auth}")).resolve();
        config.map_or_else(|all| all.to_string(), |config| config.doubts().concat())
    };
    assert_eq!(resolve("/org/id", "user"), "");
    assert!(
        resolve("", "user").contains("`auth.user.publish` has `{tenant}`, which is plain text")
    );
    assert!(resolve("org", "anonymous").contains("`{tenant}` has no value here"));
    assert!(resolve("/fanfare/org", "user").contains("other than `auth.claim`"));
}

#[test]
fn two_endpoints_do_not_share_a_port() {
    let clash = |edge: &str, grpc: &str| {
        let ports = format!("[edge]\nlisten = \"{edge}\"\n[grpc]\nlisten = \"{grpc}\"\n");
        let problems = layers(&format!("{GOOD}{ports}")).resolve().err();
        problems.map(|all| all.to_string())
    };
    let message = clash("10.0.0.1:8080", "0.0.0.0:8080").unwrap();
    assert!(
        message.contains("already used by `edge.listen`"),
        "{message}"
    );
    assert_eq!(clash("10.0.0.1:8080", "10.0.0.2:8080"), None);
    assert_eq!(clash("127.0.0.1:0", "127.0.0.1:0"), None);
}

#[test]
fn an_out_of_range_timeout_is_clamped() {
    let edge = "[edge]\nheader_timeout = \"500ms\"\nhello_timeout = \"2h\"\n";
    let mut edge = layers(&format!("{GOOD}{edge}")).resolve().unwrap().edge;
    edge.clamp_timeouts();
    let times = (edge.header_timeout, edge.hello_timeout);
    assert_eq!(times, (Duration::from_secs(1), Duration::from_secs(3_600)));
    assert_eq!(edge.write_timeout, Duration::from_secs(60));
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    let mut layers = layers(GOOD);
    let names = [
        "FANFARE_PORT",
        "FANFARE_SERVICE_HOST",
        "FANFARE_PORT_8080_TCP_ADDR",
        "FANFARE_EDGE_SERVICE_HOST",
        "FANFARE_EDGE_SERVICE_PORT_HTTP",
        "FANFARE_EDGE_PORT",
        "FANFARE_EDGE_PORT_8080_TCP",
    ];
    layers.environment(names.map(|name| (name.to_owned(), "tcp://10.0.0.1:80".to_owned())));
    assert!(layers.resolve().is_ok());
}

#[test]
fn a_variable_with_an_underscore_too_few_is_still_an_unknown_key() {
    for name in ["FANFARE_EDGE_LISTEN", "FANFARE_EDGE_PORT"] {
        let mut layers = layers(GOOD);
        layers.environment([(name.to_owned(), "8080".to_owned())]);
        assert!(layers.resolve().is_err(), "{name}");
    }
}
