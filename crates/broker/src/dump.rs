//! Reads all topics of a replica with their messages, for the checker.

use std::sync::Arc;

use fanfare_core::shard::TopicDump;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};

use crate::archive::Fault;
use crate::replica::Replica;

/// Returns the topics in name order. Ephemeral streams are not included.
pub(crate) fn topics(replica: Arc<Replica>) -> BoxStream<'static, Result<TopicDump, String>> {
    let in_memory = Some(replica.read()).filter(|shard| !shard.is_paged());
    if let Some(frozen) = in_memory.map(|shard| shard.freeze()) {
        return stream::iter(frozen.dump().map(Ok).collect::<Vec<_>>()).boxed();
    }
    let steps = stream::try_unfold(Some(None), move |after| {
        let replica = Arc::clone(&replica);
        async move {
            let Some(after) = after else { return Ok(None) };
            let mut readings = Vec::new();
            let scan = replica.scan(None, Option::as_ref(&after), |shard, name, topic| {
                readings.extend(shard.reading_of(name, topic));
            });
            let (next, tables) = scan.await?;
            let dumps = stream::iter(readings).then(move |reading| {
                let (replica, tables) = (Arc::clone(&replica), Arc::clone(&tables));
                async move {
                    replica
                        .read_tables(tables, move |files| reading.dump(files))
                        .await
                }
            });
            Ok::<_, Fault>(Some((dumps, next.map(Some))))
        }
    });
    steps
        .try_flatten()
        .map_err(|fault| fault.to_string())
        .boxed()
}
