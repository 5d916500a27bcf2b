//! The admin service for quotas and usage. The metadata group records quotas, and the leaders of
//! the shards measure usage.

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::quota::{Quota, QuotaTable, TenantPattern};
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{self, Command};
use fanfare_rpc::public::{Caller, Reply};
use fanfare_rpc::quotas::{QuotaAdmin, QuotaChange, UsagePage, UsageQuery};

use super::Admin;
use super::changes::{record, record_unless};

impl Admin {
    fn quota_table(&self) -> Arc<QuotaTable> {
        Arc::clone(&self.handle.view().borrow().quotas)
    }
}

impl QuotaAdmin for Admin {
    fn put_quota(&self, caller: Caller, change: QuotaChange) -> Reply<Quota> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let (pattern, limits, merge) = (change.pattern, change.limits, change.merge);
            limits.check().map_err(|bad| {
                Refusal::new(Code::InvalidArgument, bad.to_string()).field(bad.resource.name())
            })?;
            let mut quota = Quota { pattern, limits };
            let command = Command::PutQuota {
                quota: quota.clone(),
                merge,
            };
            let recorded = record(&*admin.handle, command).await;
            // This node's view may not have the change yet.
            if merge && let Some(known) = admin.quota_table().get(&quota.pattern) {
                quota.limits = limits.with(&known);
            }
            operator.log_action("quota set", &quota.pattern, &quota.limits, &recorded);
            recorded.map(|_| quota)
        })
    }

    fn quotas(&self, caller: Caller) -> Reply<Vec<Quota>> {
        self.as_operator(&caller, |admin, _| async move {
            admin.require_view()?;
            Ok(admin.quota_table().rows())
        })
    }

    fn delete_quota(&self, caller: Caller, pattern: TenantPattern) -> Reply<bool> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let before = admin.quota_table().get(&pattern);
            // This node may not have seen the quota yet, so the command is proposed in any case.
            let command = Command::DeleteQuota {
                pattern: pattern.clone(),
            };
            let absent = view::Refusal::NoSuchQuota;
            let deleted = record_unless(&*admin.handle, command, &absent).await;
            if deleted != Ok(false) {
                let touched = before.map_or_else(|| "not known".to_owned(), |old| old.to_string());
                operator.log_action("quota deleted", &pattern, &touched, &deleted);
            }
            deleted
        })
    }

    fn usage(&self, caller: Caller, query: UsageQuery) -> Reply<UsagePage> {
        self.as_operator(&caller, |admin, _| async move {
            let measured = admin.edge.measure_usage(query.into()).await?;
            Ok(UsagePage::of_measured(measured, &admin.quota_table()))
        })
    }
}
