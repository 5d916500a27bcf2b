//! `fanfare.v1.History`: one page of one topic.

use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Item, Page, Since};
use fanfare_edge::fetch::{FetchRequest, FetchResult, FetchedTopic};
use fanfare_edge::session::TopicStart;
use fanfare_rpc::public::{Caller, History, HistoryPage, HistoryRequest, Reply};

use super::GrpcApi;

impl History for GrpcApi {
    fn page(&self, caller: Caller, request: HistoryRequest) -> Reply<HistoryPage> {
        self.reply(|api| async move {
            let principal = api.authenticate(&caller).await?;
            let start = TopicStart {
                topic: request.topic,
                from: Some(request.after.map_or(Since::Earliest, Since::After)),
                min_position: request.min_position,
            };
            let request = FetchRequest {
                topics: vec![start],
                limit: usize::try_from(request.limit).unwrap_or(usize::MAX),
                wait: request.wait,
                // The page reports the topic's current start, which only the leader knows.
                exact: true,
                ..FetchRequest::default()
            };
            let result = api.edge.fetch(&principal, &request).await?;
            Ok(page(&result))
        })
    }
}

/// Converts the result of a fetch of exactly one topic.
fn page(result: &FetchResult) -> HistoryPage {
    let FetchedTopic { topic, resumed } = &result.topics[0];
    let mut page = Page {
        gap: None,
        messages: Vec::new(),
        head: resumed.head,
        start: resumed.start,
    };
    let (mut next, mut more) = (resumed.begin(), result.more);
    for (item, _) in &result.items {
        match item {
            Item::Message(_, message) => {
                next = message.position;
                page.messages.push(message.clone());
            }
            Item::Gap(_, gap) if page.gap.is_none() && page.messages.is_empty() => {
                next = gap.to;
                page.gap = Some(*gap);
            }
            // A page can have a gap only at its beginning, so this one starts the next page.
            Item::Gap(..) => {
                more = true;
                break;
            }
        }
    }
    if result.items.is_empty() {
        // The position of a topic that does not exist advances even without items.
        let cursor = result.cursor.parse::<Cursor>().ok();
        next = cursor.and_then(|cursor| cursor.get(topic)).unwrap_or(next);
    }
    HistoryPage { page, next, more }
}
