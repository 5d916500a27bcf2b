use super::*;

/// Returns the text between each occurrence of `before` and the next quote.
fn named<'a>(text: &'a str, before: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(before)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
}

#[test]
fn every_file_that_the_page_names_is_served() {
    let mut wanted: Vec<&str> = named(INDEX.text, "\"/dev/page/").collect();
    for script in FILES.iter().filter(|file| file.kind == SCRIPT) {
        wanted.extend(named(script.text, "from \"./"));
    }
    assert!(wanted.len() > FILES.len(), "{wanted:?}");
    for name in &wanted {
        assert!(FILES.iter().any(|file| file.name == *name), "{name}");
    }
    for file in FILES {
        assert!(wanted.contains(&file.name), "{} is unused", file.name);
    }
}

#[test]
fn the_page_fetches_nothing_from_elsewhere_and_has_nothing_inline() {
    for file in FILES.iter().chain([&INDEX]) {
        for foreign in ["https://", "src=\"//", "@import", "url("] {
            assert!(!file.text.contains(foreign), "{}: {foreign}", file.name);
        }
        let lines = file.text.lines().count();
        assert!(lines <= 500, "{} has {lines} lines", file.name);
        let head = file.text.lines().take(3).collect::<String>();
        assert!(
            head.contains("/*") || head.contains("//") || head.contains("<!--"),
            "{} has no header comment",
            file.name
        );
    }
    assert!(!INDEX.text.contains("style=\"") && !INDEX.text.contains(" onclick="));
    assert!(!INDEX.text.contains("<script>") && !INDEX.text.contains("<style>"));
}

#[test]
fn the_policy_allows_only_the_edges() {
    let policy = policy(&["127.0.0.1:8080".parse().unwrap()], Some("localhost"));
    assert!(policy.ends_with(
        "connect-src 'self' http://127.0.0.1:8080 ws://127.0.0.1:8080 \
         http://localhost:8080 ws://localhost:8080"
    ));
    assert!(!policy.contains('*') && !policy.contains("unsafe"));
}

#[test]
fn edges_on_all_interfaces_use_the_host_of_the_page() {
    let policy = policy(&["0.0.0.0:8081".parse().unwrap()], Some("192.0.2.7"));
    assert!(policy.ends_with("'self' http://192.0.2.7:8081 ws://192.0.2.7:8081"));
}
