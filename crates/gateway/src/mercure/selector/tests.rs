//! What selectors match, and what they may cost.

use fanfare_core::code::Code;

use super::*;
use crate::mercure::Config;

fn registry() -> Arc<Registry> {
    let config = Config {
        audience: "https://hub.example".into(),
        ..Config::default()
    };
    Registry::new(config.base_url())
}

fn compile(
    registry: &Arc<Registry>,
    kind: Kind,
    texts: &[impl AsRef<str>],
) -> Result<Selection, Refusal> {
    let selectors = Vec::from_iter(
        texts
            .iter()
            .map(|text| Selector::new(kind, text.as_ref()).unwrap()),
    );
    Selection::compile(&selectors, registry, &mut Budget::default())
}

/// Each row has a selector, topics that match, and topics that do not, separated by spaces.
fn assert_matches(kind: Kind, rows: &[(&str, &str, &str)]) {
    let registry = registry();
    let all = Vec::from_iter(
        rows.iter()
            .map(|row| compile(&registry, kind, &[row.0]).unwrap()),
    );
    for ((text, matching, others), selection) in rows.iter().zip(&all) {
        for (topics, expected) in [(matching, true), (others, false)] {
            for topic in topics.split(' ') {
                let topics = [Topic::new(topic)];
                for known in [None, Some(&registry.evaluate(&topics))] {
                    assert_eq!(
                        selection.matches_any(&topics, known),
                        expected,
                        "{text} and {topic}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_template_matches_itself_and_its_expansions() {
    assert_matches(
        Kind::Template,
        &[
            (
                "/a/{x}",
                "/a/{x} /a/ /a/1,2 /a/%2F",
                "/a/1/2 /a/1?b /a/% /a/b:c /b/a/1",
            ),
            ("/a/{x}/é.{y}/b", "/a/1/é.2/b", "/a/1/éx2/b /a/1/é.2/bb"),
            ("a{x}a", "aa aba", "a"),
            ("{+x}/b", "https://a/b?c=[d]&e/b", "a/c"),
            ("a{#x,y}", "a a#/b,c", "ab"),
            ("a{.x}", "a a.json", "ajson"),
            ("a{/x,y}", "a a/1 a/1/2", "a/1/2/3 a1"),
            ("a{/x*}", "a/1/2/3 a/k=v", "a/1?b"),
            ("a{;x,y}", "a;x=1;y a;y=2", "a;z=1"),
            ("a{?x,y}", "a a?x=1&y=2 a?y=", "a?z=1 a&y=2 a?x=1&z=2"),
            ("a?b{&x*}", "a?b&k=v&l=w", "a?bc"),
            ("{x:2}", "ab %C3%A9b", "abc"),
            ("{x:64}", "ab", "a/b"),
            ("/{not-valid}", "/{not-valid}", "/1"),
            ("%😀{x}", "%😀{x}", "%😀1"),
            ("}{x}{", "}{x}{", "}1{"),
        ],
    );
}

#[test]
fn a_url_pattern_matches_by_component() {
    assert_matches(
        Kind::UrlPattern,
        &[
            (
                "/a/:x",
                "/a/1 https://HUB.example:443/a/1?b#c",
                "/a/ /a/1/2 /a/.. https://other/a/1",
            ),
            ("/a/:x?", "/a /a/1", "/ab"),
            ("/é/*.json", "/é/a/b.json /%C3%A9/.json", "/é/a.xml"),
            (
                "http{s}?://:x.example",
                "http://a.example/b",
                "ftp://a.example http://a.b.example http://a.example:1 http://[",
            ),
            ("/a?b=:x(\\d+)#c", "/a?b=1#c", "/a?b=x#c /a?b=1"),
            ("/(a|ab)", "/a /ab", "/abc"),
            ("urn\\:book\\::id", "urn:book:1", "urn:film:1"),
            (
                r"http://[\:\:1]:81/([ab])",
                "http://[::1]:81/a",
                "http://[::1]/a http://[::1]:81/c",
            ),
            ("room-:id", "room-1", "/room-1"),
        ],
    );
}

#[test]
fn an_expensive_or_unsupported_pattern_is_refused() {
    for (kind, text, why) in [
        (Kind::Template, "{a:9999}{b:9999}", "too complex"),
        (Kind::UrlPattern, "/(.*a.{30})", "too complex"),
        (Kind::UrlPattern, "/((?:a{9999}){9999})", "too complex"),
        (Kind::UrlPattern, "http://[@]", "not a valid"),
        (Kind::UrlPattern, "/((?!a).)", "look-around"),
        (Kind::UrlPattern, "/((?iu:\\pL))", "not a valid"),
    ] {
        let refusal = compile(&registry(), kind, &[text]).err().unwrap();
        assert!(refusal.detail.contains(why), "{}", refusal.detail);
    }
}

#[test]
fn a_request_has_room_for_many_ordinary_patterns_but_few_large_ones() {
    let registry = registry();
    let hundred = |text: &str| Vec::from_iter((0..100).map(|n| text.replace('N', &n.to_string())));
    assert!(
        compile(
            &registry,
            Kind::Template,
            &hundred("/{shop}/customers/N/orders/{id}")
        )
        .is_ok()
    );
    let large = hundred("/(Na{900})");
    assert!(compile(&registry, Kind::UrlPattern, &large[..1]).is_ok());
    let refusal = compile(&registry, Kind::UrlPattern, &large).err().unwrap();
    assert!(refusal.detail.contains("together"), "{}", refusal.detail);
}

#[test]
fn a_pattern_is_shared_until_its_last_subscriber_leaves() {
    let (registry, topics) = (registry(), [Topic::new("/a/1")]);
    let earlier = registry.evaluate(&topics);
    let [first, second] =
        [(); 2].map(|()| compile(&registry, Kind::UrlPattern, &["/a/*"]).unwrap());
    assert!(first.matches_any(&topics, Some(&earlier)));
    assert_eq!(first.keys(), second.keys());
    drop(first);
    assert_eq!(registry.evaluate(&topics).ids, second.keys());
    drop(second);
    assert_eq!(registry.len(), 0);
}

#[test]
fn a_node_without_memory_for_patterns_refuses_only_new_ones() {
    let registry = registry();
    let try_with = |text| compile(&registry, Kind::Template, &[text]);
    let _known = try_with("/a/{id}").unwrap();
    let all = Vec::from_iter(
        (0..30)
            .rev()
            .filter_map(|bit| registry.automata.reserve(1 << bit).ok()),
    );
    let codes =
        ["/a/{id}", "/exact", "/b/{id}"].map(|text| try_with(text).err().map(|why| why.code));
    assert_eq!(codes, [None, None, Some(Code::Overloaded)]);
    drop(all);
    assert!(try_with("/b/{id}").is_ok());
}
