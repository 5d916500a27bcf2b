//! Keeps the pools of a leadership current: their shares, the declared tenants, who holds the
//! shard's topics and values, and how many topics are open.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::budget;
use fanfare_core::fair::Usage;
use fanfare_core::leader::Bytes;
use fanfare_core::name::TopicName;
use fanfare_core::quota::QuotaTable;
use fanfare_core::topic::Topic;

use super::Leadership;
use crate::archive::Fault;
use crate::gauge_guard::GaugeGuard;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

impl Leadership {
    /// Updates the pools for as long as the leadership lasts.
    pub(crate) async fn run_pools(self: Arc<Self>) {
        let updates = async {
            let (mut version, mut views) = (None, self.deps.view.clone());
            let mut quotas = Arc::<QuotaTable>::default();
            let mut open_topics = GaugeGuard::new(&self.deps.metrics.open_topics, 0);
            loop {
                open_topics.set(self.replica.read().open_fill().used);
                let view = self.deps.view();
                let tenants = self.quotas.tenants();
                self.node_pools.set_tenants(&tenants);
                if quotas != view.quotas {
                    self.pools.lock().set_tenants(tenants);
                }
                quotas = Arc::clone(&view.quotas);
                if version.replace(view.version) != Some(view.version) {
                    let default = self.deps.options.history_budget;
                    self.pools.lock().set_shares(Bytes {
                        disk: budget::disk_share(&view, self.shard),
                        ephemeral: budget::led_share(&view, self.shard, self.deps.node, default),
                    });
                }
                drop(view);
                if let Err(fault) = self.update_pools().await {
                    tracing::debug!(shard = %self.shard, %fault, "the topics could not be sampled");
                }
                tokio::select! { biased;
                    Ok(()) = views.changed() => {}
                    () = self.clock.tick(UPDATE_INTERVAL) => {}
                }
            }
        };
        self.over.run_until_cancelled(updates).await;
    }

    async fn update_pools(&self) -> Result<(), Fault> {
        let (of_topics, of_values) = {
            // Under the lock, a flush cannot hide messages from both the buffer and the files.
            let shard = self.replica.read();
            let stored = self.replica.archive.tables().bytes() + shard.buffer_bytes();
            let mut pools = self.pools.lock();
            pools.protected.cap(stored);
            (
                pools.wanted_topic_sample(&shard),
                pools.wanted_value_sample(&shard),
            )
        };
        if let Some(interval) = of_topics {
            let sample = self.sample_topics(interval, |_| 1).await?;
            let shard = self.replica.read();
            self.pools.lock().record_topics(&shard, &sample, interval);
        }
        if let Some(interval) = of_values {
            let sample = self
                .sample_topics(interval, |topic| topic.values().bytes)
                .await?;
            let shard = self.replica.read();
            self.pools.lock().record_values(&shard, &sample, interval);
        }
        Ok(())
    }

    /// Returns one of the shard's topics for each `interval` of their total weight.
    async fn sample_topics(
        &self,
        interval: u64,
        weight: fn(&Topic) -> u64,
    ) -> Result<Vec<TopicName>, Fault> {
        let (mut sample, mut unsampled, mut after) = (Vec::new(), 0_u64, None);
        loop {
            let scan = self.replica.scan(None, after.as_ref(), |_, name, topic| {
                unsampled += weight(topic);
                while unsampled >= interval {
                    unsampled -= interval;
                    sample.push(name.clone());
                }
            });
            (after, _) = scan.await?;
            if after.is_none() {
                return Ok(sample);
            }
        }
    }

    /// Describes the pools for the operator. The caller must not have locked the shard.
    pub(crate) fn pool_usage(&self) -> Vec<Usage> {
        let (now, ephemeral) = (self.deps.now(), self.ledger.total());
        let shard = self.replica.read();
        let mut disk = self.replica.archive.tables().bytes();
        if shard.is_paged() {
            disk += shard.bytes();
        }
        let stored = Bytes { disk, ephemeral };
        let mut all = self.pools.lock().usage(now, &shard, stored);
        all.extend_from_slice(&self.feed_pools.lock());
        all
    }
}
