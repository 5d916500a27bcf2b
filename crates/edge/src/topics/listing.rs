//! Lists the topics of all shards in the order of their names.

use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::public::ListTopics;
use fanfare_rpc::topics::{TopicCommand, TopicRow};
use futures_util::future::try_join_all;

use super::Topics;
use crate::directory::no_shards;

/// What a shard is asked for beyond twice its even share, since small shares vary more.
const SPARE_ROWS: u32 = 8;

/// Returns the first `limit` matching topics.
///
/// A leader may read files for each row, and names are spread evenly. So each shard is first asked
/// for a share of the page, and again only if more of its topics may belong to the page.
pub(super) async fn list(topics: &Topics, request: ListTopics) -> Result<Vec<TopicRow>, Refusal> {
    let shards = listed_shards(topics);
    let count = u32::try_from(shards.len()).unwrap_or(u32::MAX);
    let even = request.limit.checked_div(count).ok_or_else(no_shards)?;
    let share = (even.saturating_mul(2).saturating_add(SPARE_ROWS)).min(request.limit);
    let ask = |shard: ShardId, after: Option<TopicName>, limit: u32| {
        let command = TopicCommand::List {
            pattern: request.pattern.clone(),
            after,
            limit,
        };
        super::run_at_leader(&topics.state, shard, command)
    };
    let first = shards
        .iter()
        .map(|shard| ask(*shard, request.after.clone(), share));
    let pages = try_join_all(first).await?;

    let mut unfinished = Vec::new();
    for (shard, page) in shards.into_iter().zip(&pages) {
        let last = page.last().filter(|_| page.len() >= share as usize);
        unfinished.extend(last.map(|last| (shard, last.info.name.clone())));
    }
    let limit = request.limit as usize;
    let rows = merge(pages, limit);
    let end = rows.last().filter(|_| rows.len() == limit);
    unfinished.retain(|(_, last)| end.is_none_or(|end| *last < end.info.name));

    let rest = unfinished
        .into_iter()
        .map(|(shard, last)| ask(shard, Some(last), request.limit - share));
    let mut pages = try_join_all(rest).await?;
    pages.push(rows);
    Ok(merge(pages, limit))
}

/// Returns the shards to ask. A cluster that was restored for an export has only some of them.
fn listed_shards(topics: &Topics) -> Vec<ShardId> {
    let mut shards = topics.state.directory.shards();
    let view = topics.state.deps.view.borrow();
    shards.retain(|shard| !(view.is_scratch() && view.is_unloaded(*shard)));
    shards
}

fn merge(pages: Vec<Vec<TopicRow>>, limit: usize) -> Vec<TopicRow> {
    let mut rows: Vec<TopicRow> = pages.into_iter().flatten().collect();
    rows.sort_by(|a, b| a.info.name.cmp(&b.info.name));
    rows.truncate(limit);
    rows
}
