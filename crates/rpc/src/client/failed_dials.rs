//! Remembers the addresses to which the last attempt to connect has failed. A firewall may refuse new
//! connections and keep the old ones, so that heartbeats work while other lanes cannot be opened.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use fanfare_host::{Connector, Stream};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

/// The maximum number of remembered addresses, which is as many as there can be connected nodes.
const MAX_ADDRESSES: usize = 1_024;

type Addresses = Arc<Mutex<BTreeSet<String>>>;

/// The connector of all lanes, which records the outcome of each attempt.
pub(super) struct FailedDials {
    connector: Arc<dyn Connector>,
    failed: Addresses,
}

impl FailedDials {
    pub(super) fn new(connector: Arc<dyn Connector>) -> Self {
        let failed = Addresses::default();
        Self { connector, failed }
    }

    pub(super) fn has_failed(&self, address: &str) -> bool {
        self.failed.lock().contains(address)
    }
}

impl Connector for FailedDials {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let connecting = self.connector.connect(address);
        let attempt = Attempt {
            failed: Arc::clone(&self.failed),
            address: address.to_owned(),
            has_succeeded: false,
        };
        Box::pin(async move {
            let result = connecting.await;
            attempt.end(result.is_ok());
            result
        })
    }
}

/// Records the outcome when it is dropped, because a timeout cancels the attempt.
struct Attempt {
    failed: Addresses,
    address: String,
    has_succeeded: bool,
}

impl Attempt {
    fn end(mut self, has_succeeded: bool) {
        self.has_succeeded = has_succeeded;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut failed = self.failed.lock();
        if self.has_succeeded {
            failed.remove(&self.address);
            return;
        }
        if failed.len() >= MAX_ADDRESSES {
            failed.pop_first();
        }
        failed.insert(std::mem::take(&mut self.address));
    }
}
