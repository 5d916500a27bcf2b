use http::Request;

use super::*;
use crate::testing::Fixture;

fn named(name: &str) -> Option<&'static Script> {
    SCRIPTS.iter().find(|script| script.name == name)
}

#[tokio::test(start_paused = true)]
async fn any_origin_can_import_the_client_and_revalidate_it() {
    let fixture = Fixture::start().await;
    let page = || {
        let request = Request::get("/v1/client/index.js");
        request.header("Origin", "https://any.example")
    };
    let file = fixture.send(page(), "").await;
    assert!(file.status == 200 && file.body.contains("export function connect"));
    for (name, value) in [
        ("content-type", "text/javascript; charset=utf-8"),
        ("access-control-allow-origin", "*"),
        ("cache-control", "no-cache"),
        // A policy would apply to a worker that is loaded from this file.
        ("content-security-policy", ""),
        ("vary", ""),
    ] {
        assert_eq!(file.header(name), value, "{name}");
    }
    let same = page().header("If-None-Match", file.header("etag"));
    let same = fixture.send(same, "").await;
    assert_eq!((same.status, &*same.body), (304, ""));
    let older = page().header("If-None-Match", "\"0123456789abcdef\"");
    assert_eq!(fixture.send(older, "").await.status, 200);
    for none in ["", "nothing.js", "../src/index.js", "index.js/"] {
        let none = Request::get(format!("/v1/client/{none}"));
        assert!(fixture.send(none, "").await.problem().starts_with("404 "));
    }
}

#[test]
fn every_file_that_another_one_imports_is_served() {
    assert!(named("index.js").is_some());
    for script in SCRIPTS {
        let folder = script
            .name
            .rsplit_once('/')
            .map_or("", |(folder, _)| folder);
        let quoted = script.text.split('"').skip(1).step_by(2);
        for import in quoted.filter_map(|text| text.strip_prefix("./")) {
            if import.ends_with(".js") {
                let name = format!("{folder}/{import}");
                let name = name.trim_start_matches('/');
                assert!(named(name).is_some(), "{}: {import}", script.name);
            }
        }
    }
}
