//! Walks over topics, their values and their retained messages one page at a time, so that memory
//! does not grow with their number.

use std::time::Duration;

use fanfare_client::{
    Admin, AdminError, Code, ListedShards, Machine, Position, Received, TopicPattern, TopicRow,
    TopicState,
};
use fanfare_core::state::StateRequest;
use futures_util::future::try_join_all;

use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal};
use crate::missing::MissingShards;

/// How long a request is retried during an outage.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// How many topics are read at once. A page has about 1 MiB at most, and a state 4 MiB.
const CONCURRENT_READS: usize = 16;
/// The maximum number of items in a page.
const PAGE_SIZE: u32 = 1_000;

/// Returns the client for a scan. It can take hours, so one lost response must not end it.
pub fn client(machine: Machine, admin: Admin) -> RetryingAdmin {
    RetryingAdmin {
        admin,
        clock: machine.clock,
        limit: RETRY_TIMEOUT,
    }
}

/// The topics that match a pattern, in the order of their names, without system topics. Topics may
/// be deleted between pages.
pub struct Topics<'a> {
    client: &'a RetryingAdmin,
    pattern: Option<&'a TopicPattern>,
    token: Option<String>,
    includes_events: bool,
    shards: ListedShards,
}

impl<'a> Topics<'a> {
    pub fn new(client: &'a RetryingAdmin, pattern: Option<&'a TopicPattern>) -> Self {
        Self {
            client,
            pattern,
            token: Some(String::new()),
            includes_events: false,
            shards: ListedShards::default(),
        }
    }

    /// Also lists the topics of presence events, which only a pattern under `$events` matches.
    pub fn with_events(mut self) -> Self {
        self.includes_events = true;
        self
    }

    /// Leaves out the shards of `known`, and those that do not respond for the first page. The caller
    /// must report [`Self::missing`]. A shard that fails later is waited for, so each is listed whole.
    pub fn without_missing(mut self, known: &MissingShards) -> Self {
        self.shards.allow_partial = true;
        self.shards.skip = known.iter().collect();
        self
    }

    pub fn missing(&self) -> MissingShards {
        self.shards.skip.iter().copied().collect()
    }

    /// Returns the next page, or `None` after the last.
    pub async fn next_page(&mut self) -> Result<Option<Vec<TopicRow>>, AdminError> {
        let Some(token) = self.token.take() else {
            return Ok(None);
        };
        let list = async |admin: &Admin| admin.topic_list(self.pattern, &token, &self.shards).await;
        let mut page = self.client.call(&list).await?;
        // One slow election must not make a long scan incomplete.
        if page.missing_shards.len() > self.shards.skip.len() {
            page = self.client.call(&list).await?;
        }
        (self.shards.allow_partial, self.shards.skip) = (false, page.missing_shards);
        self.token = page.next_page_token;
        let mut rows = page.topics;
        rows.retain(|row| {
            let name = &row.info.name;
            !name.is_system() || (self.includes_events && name.is_events())
        });
        Ok(Some(rows))
    }
}

/// Consecutive items of one topic.
pub struct Page<'a> {
    pub row: &'a TopicRow,
    pub items: Vec<Received>,
    /// Whether this is the topic's first page. Every topic has one, even if it is empty.
    pub is_first: bool,
    pub is_last: bool,
    /// The topic's values, if it has any. They were read before its first page.
    pub state: Option<&'a TopicState>,
}

/// Calls `visit` with the pages of each topic in order, at least up to the head of its state, or
/// else of its row.
pub async fn for_each_page(
    client: &RetryingAdmin,
    rows: &[TopicRow],
    mut visit: impl AsyncFnMut(Page<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for rows in rows.chunks(CONCURRENT_READS) {
        // Most topics fit into one page. No request is left open while `visit` runs, since it may
        // wait for a pipe for longer than the request's timeout.
        let first = rows.iter().map(|row| async move {
            let state = read_state(client, row).await?;
            let head = state.as_ref().map_or(row.info.head, |state| state.head);
            let page = read(client, row, row.info.start.before(), head).await;
            page.map(|page| (state, head, page))
        });
        for (row, (state, head, mut page)) in rows.iter().zip(try_join_all(first).await?) {
            let mut is_first = true;
            loop {
                let (items, next) = page;
                let is_last = items.is_empty() || next >= head;
                visit(Page {
                    row,
                    items,
                    is_first,
                    is_last,
                    state: state.as_ref(),
                })
                .await?;
                if is_last {
                    break;
                }
                is_first = false;
                page = read(client, row, next, head).await?;
            }
        }
    }
    Ok(())
}

/// Reads the values of a topic, unless its row says that it has none.
pub async fn read_state(
    client: &RetryingAdmin,
    row: &TopicRow,
) -> Result<Option<TopicState>, AdminError> {
    if row.values == 0 {
        return Ok(None);
    }
    let request = StateRequest::new(row.info.name.clone());
    let state = client.call(async |admin| admin.state(&request).await);
    unless_deleted(row, state.await)
}

/// Reads the items after a position, and returns them with the position to continue from.
async fn read(
    client: &RetryingAdmin,
    row: &TopicRow,
    after: Position,
    head: Position,
) -> Result<(Vec<Received>, Position), AdminError> {
    if after >= head {
        return Ok((Vec::new(), after));
    }
    let page = client.call(async |admin| admin.read(&row.info.name, after, PAGE_SIZE).await);
    Ok(unless_deleted(row, page.await)?.unwrap_or((Vec::new(), after)))
}

/// Returns `None` if the topic was deleted after it was listed.
fn unless_deleted<T>(row: &TopicRow, read: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
    match read {
        Err(error) if is_refusal(&error, Code::TopicNotFound) => Ok(None),
        Err(error) if is_refusal(&error, Code::Forbidden) => {
            let name = &row.info.name;
            crate::output::note(&format!(
                "reading {name} needs the permission `history` for it"
            ));
            Err(error)
        }
        read => read.map(Some),
    }
}
