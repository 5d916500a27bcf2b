//! The files of the console, which are compiled into the binary as they are.

use axum::extract::Path;
use axum::response::{Html, IntoResponse as _, Response};
use http::{StatusCode, header};

macro_rules! files {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("page/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "api.js",
    "base.css",
    "chart.js",
    "diagnose.js",
    "dialog.js",
    "dom.js",
    "format.js",
    "hooks.js",
    "list.js",
    "main.js",
    "members.js",
    "messages.js",
    "monitor.js",
    "names.js",
    "overview.js",
    "publish.js",
    "routes.js",
    "rules.js",
    "samples.js",
    "sessions.js",
    "sign-in.js",
    "state.js",
    "tasks.js",
    "tenant-rates.js",
    "tenant-revocations.js",
    "tenants.js",
    "timeline.js",
    "topic.js",
    "topics.js",
    "user.js",
    "users.js",
    "vendor/LICENSE",
    "vendor/uPlot.iife.min.js",
    "vendor/uPlot.min.css",
    "views.css",
];
const ICON: (&str, &str) = ("icon.svg", include_str!("../dev/page/icon.svg"));

pub(super) async fn index() -> Html<&'static str> {
    Html(include_str!("page/index.html"))
}

pub(super) async fn file(Path(name): Path<String>) -> Response {
    let mut files = FILES.iter().chain([&ICON]);
    let Some((_, body)) = files.find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    ([(header::CONTENT_TYPE, content_type)], *body).into_response()
}
