//! Fuzzes the query string parser of every route.
#![no_main]

use fanfare_protocol::limit::Limits;
use fanfare_protocol::query::{
    DeleteQuery, DeleteTopicQuery, HistoryQuery, PublishQuery, ReadQuery, ReadRoute, StateQuery,
};

const ROUTES: [ReadRoute; 4] = [
    ReadRoute::Ws,
    ReadRoute::Sse,
    ReadRoute::Tail,
    ReadRoute::Poll,
];

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let query = String::from_utf8_lossy(data);
    let limits = Limits::default();
    for route in ROUTES {
        drop(ReadQuery::read(route, &query, Some("text/html"), &limits));
    }
    drop(PublishQuery::read(&query));
    drop(PublishQuery::read_batch(&query));
    drop(HistoryQuery::read(&query));
    drop(DeleteQuery::read(&query));
    drop(StateQuery::read(&query, None));
    drop(DeleteTopicQuery::read(&query));
});
