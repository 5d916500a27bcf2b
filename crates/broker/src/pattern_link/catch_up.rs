//! Searches once for what an edge has missed in a shard, so that not each of its readers has to.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::pattern_feed::CatchUp;
use fanfare_core::pattern_link::{MatchRequest, Matches};
use fanfare_core::shard::{MatchPlan, PatternSearch};
use fanfare_host::within;

use crate::leadership::Leadership;
use crate::pattern_feed::LinkHandle;
use crate::pattern_search::list;
use crate::replica::Replica;
use crate::shared::Shared;

/// The shard sends nothing meanwhile, so the sum of these is below an edge's timeout for silence.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn run(
    shared: Arc<Shared>,
    lead: Arc<Leadership>,
    link: LinkHandle,
    mut catch_up: CatchUp,
) {
    let listing = list_topics(&lead.replica, &link, &mut catch_up);
    within(&*lead.clock, LISTING_TIMEOUT, listing).await;
    let searches = async {
        while let Some(request) = catch_up.next_request() {
            catch_up.on_page(page(&shared, &lead.replica, &request).await);
            // A search in memory never waits.
            tokio::task::yield_now().await;
        }
    };
    within(&*lead.clock, SEARCH_TIMEOUT, searches).await;
    link.feed.lock().release(link.id, catch_up);
    link.news.notify_one();
}

/// Returns the entry up to which a request searches, if the edge's place is one of this log.
fn goal(replica: &Replica, request: &MatchRequest) -> Option<u64> {
    let MatchPlan::Search(goal) = replica.read().plan_match(request) else {
        return None;
    };
    Some(goal)
}

/// Shows the feed the name of each topic that has changed, if the catch-up needs that.
async fn list_topics(replica: &Replica, link: &LinkHandle, catch_up: &mut CatchUp) -> Option<()> {
    let request = catch_up.listing()?;
    let mut search = PatternSearch::new(&request, goal(replica, &request)?);
    let mut has_more = true;
    while has_more {
        has_more = list(replica, &mut search, &request).await.ok()?;
        for topic in search.take_topics() {
            link.feed.lock().on_listed(link.id, catch_up, &topic);
        }
        tokio::task::yield_now().await;
    }
    // This comes last, so that it covers the topics that were removed during the listing.
    let deleted = replica.read().deleted_after(request.after.index)?;
    for topic in deleted {
        link.feed.lock().on_listed(link.id, catch_up, &topic);
    }
    catch_up.end_listing();
    Some(())
}

async fn page(shared: &Shared, replica: &Arc<Replica>, request: &MatchRequest) -> Option<Matches> {
    let goal = goal(replica, request)?;
    shared.searches.page(replica, request, goal).await.ok()
}
