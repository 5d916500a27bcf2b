//! `fanfare.v1.History`: one page of one topic, or its values.

use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Item, Page, Since};
use fanfare_core::seek::StartAt;
use fanfare_core::state::{State, StateRequest};
use fanfare_edge::fetch::{
    BackwardRequest, BackwardResult, FetchRequest, FetchResult, FetchedTopic,
};
use fanfare_edge::session::TopicStart;
use fanfare_rpc::public::{Caller, History, HistoryPage, HistoryRange, HistoryRequest, Reply};

use super::GrpcApi;

impl History for GrpcApi {
    fn page(&self, caller: Caller, request: HistoryRequest) -> Reply<HistoryPage> {
        self.reply(|api| async move {
            let principal = api.authenticate_reader(&caller).await?;
            let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
            let from = match request.range {
                HistoryRange::Earliest => Since::Earliest.into(),
                HistoryRange::After(position) => Since::After(position).into(),
                HistoryRange::Time(time_ms) => StartAt::Time(time_ms),
                HistoryRange::Before(before) => {
                    let request = BackwardRequest {
                        topic: request.topic,
                        before,
                        limit,
                        min_position: request.min_position,
                        exact: true,
                    };
                    let result = api.edge.fetch_backward(&principal, &request).await?;
                    return Ok(backward_page(result));
                }
            };
            let start = TopicStart {
                topic: request.topic,
                from: Some(from),
                min_position: request.min_position,
            };
            let request = FetchRequest {
                topics: vec![start],
                limit,
                wait: request.wait,
                // The page reports the topic's current start, which only the leader knows.
                exact: true,
                ends_at_gap: true,
                ..FetchRequest::default()
            };
            let result = api.edge.fetch(&principal, &request).await?;
            Ok(page(&result))
        })
    }

    fn state(&self, caller: Caller, request: StateRequest) -> Reply<State> {
        self.reply(|api| async move {
            let principal = api.authenticate_reader(&caller).await?;
            let fetched = api.edge.fetch_state(&principal, request).await?;
            Ok(fetched.state.clone())
        })
    }
}

fn backward_page(BackwardResult { page, resumed }: BackwardResult) -> HistoryPage {
    HistoryPage {
        next: page.before,
        more: page.more,
        page: Page {
            gap: None,
            messages: page.messages,
            head: resumed.head,
            start: resumed.start,
            last_deletion: resumed.last_deletion,
            trimmed_wall_ms: None,
        },
    }
}

/// Converts the result of a fetch of exactly one topic, in which only the first item can be a gap.
fn page(result: &FetchResult) -> HistoryPage {
    let FetchedTopic { topic, resumed, .. } = &result.topics[0];
    let mut page = Page {
        gap: None,
        messages: Vec::new(),
        head: resumed.head,
        start: resumed.start,
        last_deletion: resumed.last_deletion,
        trimmed_wall_ms: None,
    };
    let (mut next, more) = (resumed.begin(), result.more);
    for (item, _) in &result.items {
        match item {
            Item::Message(_, message) => {
                next = message.position;
                page.messages.push(message.clone());
            }
            Item::Gap(_, gap) => {
                next = gap.to;
                page.gap = Some(*gap);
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
