//! The accounts that all leaders of this node share, and the measurements that they wait for.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Outcome;
use fanfare_core::fair::Tenants;
use fanfare_core::leader::accounting::refusals::is_undecided;
use fanfare_core::leader::accounting::{self, Accounts, Claim, Finding, Next, Order};
use fanfare_core::quota::{QuotaTable, Tenant};
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{NodeState, View};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::options::BrokerDeps;

/// The longest time between two updates of the gauge of full tenants.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request waits for its tenant to be measured, and how often it checks.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(2);
const MEASUREMENT_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Quotas {
    deps: Arc<BrokerDeps>,
    /// Its lock is taken after a shard's, and after that of its pools.
    accounts: Mutex<Accounts>,
    /// Notified when a tenant begins to wait for a measurement.
    news: Notify,
    /// The last table that was seen, and the tenants that it declares.
    declared: Mutex<(Arc<QuotaTable>, Tenants)>,
}

/// Settles what was admitted when it is dropped.
pub(crate) struct Charge {
    quotas: Arc<Quotas>,
    charge: accounting::Charge,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.quotas.update(|accounts| accounts.settle(&self.charge));
    }
}

impl Quotas {
    pub(crate) fn new(deps: Arc<BrokerDeps>) -> Self {
        Self {
            deps,
            accounts: Mutex::default(),
            news: Notify::new(),
            declared: Mutex::default(),
        }
    }

    /// Decides whether a tenant may store more. Keep the charge until the outcome is known.
    pub(crate) fn charge(
        self: &Arc<Self>,
        now: Duration,
        tenant: Tenant<'_>,
        claim: Claim,
    ) -> Result<Charge, Refusal> {
        let random = || self.deps.rng.next_u64() as u32;
        let charge = self.update(|accounts| accounts.admit(now, tenant, claim, random))?;
        let quotas = Arc::clone(self);
        Ok(Charge { quotas, charge })
    }

    /// Like [`Self::charge`], for a request that is no publish. Its caller does not retry, so this waits
    /// for a measurement that is out of date.
    pub(crate) async fn charge_request(
        self: &Arc<Self>,
        tenant: Tenant<'_>,
        claim: Claim,
    ) -> Result<Charge, Refusal> {
        let clock = &self.deps.groups.clock;
        let end = clock.now() + MEASUREMENT_TIMEOUT;
        loop {
            let now = clock.now();
            match self.charge(now, tenant, claim) {
                Ok(charge) => return Ok(charge),
                Err(refusal) if is_undecided(&refusal) && now < end => {}
                Err(refusal) => {
                    return Err(Refusal {
                        outcome: Outcome::None,
                        ..refusal
                    });
                }
            }
            clock.sleep(MEASUREMENT_POLL_INTERVAL).await;
        }
    }

    /// Changes the accounts, and wakes [`Self::next_order`] if that has made a measurement due.
    fn update<T>(&self, change: impl FnOnce(&mut Accounts) -> T) -> T {
        let mut accounts = self.accounts.lock();
        let (result, has_news) = (change(&mut accounts), accounts.take_news());
        drop(accounts);
        if has_news {
            self.news.notify_one();
        }
        result
    }

    /// Returns the tenants that the current quotas declare. All leaderships share one tree of them.
    pub(crate) fn tenants(&self) -> Tenants {
        self.follow_view();
        self.declared.lock().1.clone()
    }

    fn follow_view(&self) {
        let mut declared = self.declared.lock();
        let table = Arc::clone(&self.deps.view.borrow().quotas);
        // The same `Arc` compares as equal at once.
        if declared.0 != table {
            self.accounts.lock().on_new_quotas(&table);
            declared.1 = Tenants::of(&table);
        }
        declared.0 = table;
    }

    /// Waits until a measurement is due, and starts it. Cancelling this loses none.
    pub(crate) async fn next_order(&self) -> Order {
        let (clock, mut views) = (&self.deps.groups.clock, self.deps.view.clone());
        loop {
            let nodes = storage_nodes(&views.borrow_and_update());
            self.follow_view();
            let now = clock.now();
            let next = {
                let mut accounts = self.accounts.lock();
                accounts.set_storage_nodes(nodes);
                let full = accounts.count_full(now);
                self.deps.metrics.tenants_full.set(full as u64);
                accounts.next(now)
            };
            let wake_at = match next {
                Next::Measure(order) => return order,
                Next::WaitUntil(at) => at.min(clock.next_tick(GAUGE_INTERVAL)),
            };
            tokio::select! { biased;
                () = self.news.notified() => {}
                Ok(()) = views.changed() => {}
                () = clock.sleep_until(wake_at) => {}
            }
        }
    }

    pub(crate) fn record(&self, order: &Order, finding: &Finding) {
        let now = self.deps.now();
        self.accounts.lock().record(now, order, finding);
    }
}

fn storage_nodes(view: &View) -> usize {
    let nodes = view.nodes.values();
    nodes.filter(|node| node.state != NodeState::Gone).count()
}
