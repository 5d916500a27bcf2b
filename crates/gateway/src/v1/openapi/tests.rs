use std::collections::BTreeSet;

use fanfare_core::code::WireCode;
use fanfare_core::rule::DEFINITIONS;
use http::Request;

use super::*;
use crate::testing::Fixture;

#[tokio::test(start_paused = true)]
async fn the_document_has_every_route_method_error_code_and_rule() {
    let mut routes = Routes::new(&Fixture::start().await.gateway);
    crate::v1::add_routes(&mut routes);
    let mut served = BTreeSet::new();
    for (path, allow) in &routes.list {
        let path = match path.split('/').nth(2) {
            Some("errors") => "/v1/errors/{code}",
            Some("client") => "/v1/client/{file}",
            _ => path.as_str(),
        };
        let methods = allow
            .split(", ")
            .filter(|method| !["HEAD", "OPTIONS"].contains(method));
        served.extend(methods.map(|method| (path, method.to_lowercase())));
    }
    let document: Value = DOCUMENT.parse().unwrap();
    let mut described = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        described.extend(methods.map(|method| (path.as_str(), method.clone())));
    }
    assert_eq!(described, served);

    let page = &document["paths"]["/v1/errors/{code}"]["get"];
    let codes: Value = WireCode::all().map(WireCode::as_str).collect();
    assert_eq!(page["parameters"][0]["schema"]["enum"], codes);
    assert_eq!(document["info"]["version"], "1");
    for schema in ["Rules", "RuleInput"] {
        let rules = &document["components"]["schemas"][schema]["properties"];
        assert!(DEFINITIONS.iter().all(|rule| rules[rule.name].is_object()));
    }
}

#[tokio::test(start_paused = true)]
async fn any_page_can_load_the_document_and_finds_the_base_path_in_it() {
    let fixture = Fixture::with(|config| config.http.base_path = "/push".to_owned()).await;
    let request = Request::get("/v1/openapi.json").header("Origin", "https://any.example");
    let response = fixture.send(request, "").await;
    assert_eq!(response.header("access-control-allow-origin"), "*");
    assert_eq!(response.json()["servers"][0]["url"], "/push");
}
