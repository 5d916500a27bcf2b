//! Runs the hooks and push devices of a plan on a host of their own.

use std::time::Duration;

use anyhow::Result;
use fanfare_workload::Environment;
use fanfare_workload::outbound::{CATCH_UP_TIMEOUT, OutboundReaders, ReaderOptions};
use tokio_util::sync::CancellationToken;

use crate::net::SimListener;
use crate::users::ROOMS;
use crate::world::{Running, World};

const HOST: &str = "endpoint";
/// The address at which nodes reach the hooks and the push provider.
pub(crate) const URL: &str = "http://endpoint:80";

/// The running readers.
pub(crate) struct Outbound {
    stop: CancellationToken,
    host: Running<Result<()>>,
}

impl Outbound {
    /// Returns once the cluster has the hooks and devices.
    pub(crate) fn start(
        world: &mut World,
        env: Environment,
        healed: CancellationToken,
    ) -> Result<Self> {
        let plan = &world.plan;
        let options = ReaderOptions {
            url: URL.to_owned(),
            topics: (plan.ephemeral..plan.topics)
                .map(|n| plan.topic(n))
                .collect(),
            rooms: ROOMS.map(str::to_owned).to_vec(),
            ends: plan.actions.end_writers > 0,
            lossy: false,
        };
        let (ready, stop) = (CancellationToken::new(), CancellationToken::new());
        let (starting, stopped) = (ready.clone().drop_guard(), stop.clone());
        let host = world.begin_on(HOST.to_owned(), async move {
            let listener = SimListener::bind(80).await?;
            let readers = OutboundReaders::start(env, listener, options, healed).await?;
            drop(starting);
            stopped.cancelled().await;
            readers.finish().await
        });
        let timeout = Duration::from_secs(60);
        world.ask("hooks and devices", timeout, ready.cancelled_owned())?;
        Ok(Self { stop, host })
    }

    /// Waits for the readers to catch up.
    pub(crate) fn finish(self, world: &mut World) -> Result<()> {
        self.stop.cancel();
        world.finish("hooks and devices", &self.host, 2 * CATCH_UP_TIMEOUT)?
    }
}
