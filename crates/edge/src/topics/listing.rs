//! Lists the topics of all shards in the order of their names.

use fanfare_core::id::ShardId;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::receipt::Refusal;
use fanfare_rpc::public::ListTopics;
use fanfare_rpc::topics::{TopicCommand, TopicList, TopicRow};
use futures_util::future::{join_all, try_join_all};

use super::Topics;
use crate::directory::no_shards;

/// What a shard is asked for beyond twice its even share, since small shares vary more.
const SPARE_ROWS: u32 = 8;

/// Returns the first `limit` matching topics.
///
/// A leader may read files for each row, and names are spread evenly. So each shard is first asked
/// for a share of the page, and again only if more of its topics may belong to the page.
pub(super) async fn list(topics: &Topics, request: ListTopics) -> Result<TopicList, Refusal> {
    let shards = listed_shards(topics, request.pattern.as_ref())?.into_iter();
    let (mut missing, shards): (Vec<_>, Vec<_>) =
        shards.partition(|shard| request.shards.skip.contains(shard));
    let count = u32::try_from(shards.len()).unwrap_or(u32::MAX);
    let even = request.limit / count.max(1);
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
    let responses = join_all(first).await;
    let may_leave_out = request.shards.allow_partial && responses.iter().any(Result::is_ok);

    let (mut pages, mut unfinished) = (Vec::new(), Vec::new());
    for (shard, response) in shards.into_iter().zip(responses) {
        let page = match response {
            Err(why) if may_leave_out && why.is_retryable() => {
                missing.push(shard);
                continue;
            }
            response => response?,
        };
        let last = page.last().filter(|_| page.len() >= share as usize);
        unfinished.extend(last.map(|last| (shard, last.info.name.clone())));
        pages.push(page);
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
    missing.sort_unstable();
    Ok(request.page(merge(pages, limit), missing))
}

/// Returns the shards to ask. A cluster that was restored for an export has only some of them.
fn listed_shards(topics: &Topics, pattern: Option<&TopicPattern>) -> Result<Vec<ShardId>, Refusal> {
    let directory = &topics.state.directory;
    let mut shards = match pattern.and_then(TopicPattern::topic) {
        Some(topic) => Vec::from_iter(directory.shard_of(&topic)),
        None => directory.shards(),
    };
    if shards.is_empty() {
        return Err(no_shards());
    }
    let view = topics.state.deps.view.borrow();
    shards.retain(|shard| !(view.is_scratch() && view.is_unloaded(*shard)));
    Ok(shards)
}

fn merge(pages: Vec<Vec<TopicRow>>, limit: usize) -> Vec<TopicRow> {
    let mut rows: Vec<TopicRow> = pages.into_iter().flatten().collect();
    rows.sort_by(|a, b| a.info.name.cmp(&b.info.name));
    rows.truncate(limit);
    rows
}
