//! The tenants that test isolation: one that floods a shard's share of the disk (I1), and two that
//! keep publishing beyond their quotas (I3).

use std::time::Duration;

use fanfare_checker::Quota;
use fanfare_client::{Admin, AdminError, QuotaChange, QuotaLimit, QuotaLimits, RuleLayer};
use tokio_util::sync::CancellationToken;

use crate::{Environment, Publisher, PublisherOptions, shard_of};

/// The prefix of the flood's topics, and the names of the two publishers.
pub const FLOOD_PREFIX: &str = "flood.";
pub const FLOODER: &str = "flooder";
pub const LIMITED: &str = "limited";

/// Large messages fill a share for the least work.
const FLOOD_PAYLOAD: u64 = 32 << 10;
/// The newest message of a topic is trimmed only by age, so the flood has many topics.
const FLOOD_TOPICS: usize = 400;

const BY_BYTES: &str = "tenant.bytes.";
const BY_TOPICS: &str = "tenant.topics.";
const PAYLOAD: usize = 1_000;
const CONTENT_TYPE: &str = "application/octet-stream";
/// What a message counts besides its payload and content type.
const OVERHEAD: usize = 128;

/// Returns the quotas, which their tenants reach after about ten seconds.
pub fn quotas() -> Vec<Quota> {
    let quota = |prefix: &str, bytes, topics| Quota {
        prefix: prefix.to_owned(),
        bytes,
        topics,
        message_bytes: (PAYLOAD + CONTENT_TYPE.len() + OVERHEAD) as u64,
    };
    vec![
        quota(BY_BYTES, Some(64 << 10), None),
        quota(BY_TOPICS, None, Some(40)),
    ]
}

/// Sets the [`quotas`].
pub async fn put_quotas(admin: &Admin) -> Result<(), AdminError> {
    for quota in quotas() {
        let mut limits = QuotaLimits::default();
        limits.bytes = quota.bytes.map(QuotaLimit::Max);
        limits.topics = quota.topics.map(QuotaLimit::Max);
        let pattern = format!("{}>", quota.prefix).parse().expect("a pattern");
        admin.put_quota(&QuotaChange::new(pattern, limits)).await?;
    }
    Ok(())
}

/// Lets each topic of the flood retain a whole share, so that only the budget trims it.
pub async fn put_flood_rule(admin: &Admin, share: u64) -> Result<(), AdminError> {
    let rules = RuleLayer {
        retain_bytes: Some(share),
        ..RuleLayer::default()
    };
    let pattern = format!("{FLOOD_PREFIX}>").parse().expect("a pattern");
    admin.put_rule(&pattern, &rules).await
}

/// Returns the `retain_count` with which the topics of the flood have about `bytes` together.
pub fn flood_count(bytes: u64) -> u64 {
    (bytes / FLOOD_PAYLOAD / FLOOD_TOPICS as u64).max(1)
}

fn options(interval: Duration, payload_bytes: usize) -> PublisherOptions {
    PublisherOptions {
        interval,
        catch_up: false,
        in_flight: 4,
        payload_bytes,
        content_type: CONTENT_TYPE,
        draft_timeout: Duration::from_secs(5),
        idle_timeout: Some(Duration::from_secs(8)),
        ..PublisherOptions::default()
    }
}

/// Returns the publisher of both tenants that have [`quotas`]. The default rules retain all that
/// they can store.
pub fn limited(env: Environment, stop: CancellationToken) -> Publisher {
    let both = |n: usize| [format!("{BY_BYTES}{}", n % 4), format!("{BY_TOPICS}{n}")];
    Publisher {
        name: LIMITED.to_owned(),
        topics: (0..200).flat_map(both).collect(),
        home: 1,
        options: options(Duration::from_millis(100), PAYLOAD),
        env,
        stop,
    }
}

/// A flood of one shard.
#[derive(Clone, Copy, Debug)]
pub struct Flood {
    pub shard: u32,
    /// The number of shards in the cluster.
    pub shards: u32,
    pub bytes_per_second: u64,
}

impl Flood {
    pub fn publisher(self, env: Environment, stop: CancellationToken) -> Publisher {
        let names = (0_u32..).map(|n| format!("{FLOOD_PREFIX}{n}"));
        let names = names.filter(|name| shard_of(name, self.shards) == self.shard);
        let interval = Duration::from_millis(FLOOD_PAYLOAD * 1_000 / self.bytes_per_second);
        Publisher {
            name: FLOODER.to_owned(),
            topics: names.take(FLOOD_TOPICS).collect(),
            home: 2,
            options: options(interval, FLOOD_PAYLOAD as usize),
            env,
            stop,
        }
    }
}
