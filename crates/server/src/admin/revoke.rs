//! Revokes the tokens of a subject or a tenant, for `POST /v1/revoke` and for gRPC, and reports the
//! problems of the revocations as remarks.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::{CLOCK_TOLERANCE_MS, Revoked, check_subject};
use fanfare_core::level::{ACCESS_RECORDS, TENANT_ERASURE};
use fanfare_core::millis;
use fanfare_core::name::TopicPattern;
use fanfare_core::quota::TenantName;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{Command, View};
use fanfare_edge::Operator;
use fanfare_edge::audit::{AuditEntry, Withdrawal};
use fanfare_edge::config::Revoker;
use fanfare_edge::token::{MAX_PATTERNS, looks_like_key};
use fanfare_host::Clock;
use fanfare_rpc::audit::PastRevocation;
use fanfare_rpc::keys::{NewRevocation, Revocation};
use fanfare_rpc::public::Reply;
use fanfare_rpc::tenants::TenantRevocation;
use futures_util::future::FutureExt as _;
use tokio::sync::watch;

use super::changes::record_revocation;
use super::metadata::MetadataAccess;
use super::{MAX_CLOCK_OFFSET_MS, checked_wall_ms, no_cluster, require_cluster};
use crate::config::Auth;
use crate::remarks::Remarks;

/// The interval at which the revocations are checked for problems.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A revocation must outlast its way to every node, and the next check of each session there.
const MIN_DURATION: Duration = Duration::from_secs(10);

/// Tells the time as if the wall clock had not been set since this node started.
#[derive(Clone, Copy)]
pub(crate) struct SteadyTime {
    wall_ms: u64,
    at: Duration,
}

impl SteadyTime {
    pub(crate) fn start(clock: &dyn Clock) -> Self {
        let (wall_ms, at) = (clock.wall_ms(), clock.now());
        Self { wall_ms, at }
    }

    pub(super) fn wall_ms(self, clock: &dyn Clock) -> u64 {
        let elapsed = clock.now().saturating_sub(self.at);
        self.wall_ms.saturating_add(millis(elapsed))
    }
}

/// Records revocations in the metadata group.
#[derive(Clone)]
pub(crate) struct SubjectRevoker {
    handle: Arc<dyn MetadataAccess>,
    clock: Arc<dyn Clock>,
    steady: SteadyTime,
    /// How long a node accepts a token after the time at which it was issued.
    token_age: Duration,
}

impl SubjectRevoker {
    pub(crate) fn new(handle: Arc<dyn MetadataAccess>, clock: Arc<dyn Clock>, auth: &Auth) -> Self {
        let skew = auth
            .clock_skew
            .max(Duration::from_millis(MAX_CLOCK_OFFSET_MS));
        Self {
            handle,
            steady: SteadyTime::start(&*clock),
            clock,
            token_age: auth.max_lifetime.saturating_add(skew),
        }
    }

    /// Refuses a tenant below the level that has any, where the metadata group would not say why.
    fn check_tenant_level(&self) -> Result<(), Refusal> {
        let view = Arc::clone(&self.handle.view().borrow());
        if !view.is_bootstrapped() {
            return Err(no_cluster());
        }
        if view.level >= TENANT_ERASURE {
            return Ok(());
        }
        let why = format!(
            "tenants need feature level {TENANT_ERASURE}, and the cluster is at {}: `fanfare cluster \
             upgrade` raises it once every node runs the new version",
            view.level
        );
        Err(Refusal::new(Code::InvalidArgument, why).field("tenant"))
    }

    async fn record(
        &self,
        operator: &Operator,
        request: &NewRevocation,
    ) -> Result<Revocation, Refusal> {
        let invalid = |field, why: String| Refusal::new(Code::InvalidArgument, why).field(field);
        require_cluster(&*self.handle)?;
        if request.topics.len() > MAX_PATTERNS {
            let why = format!("`topics` can have at most {MAX_PATTERNS} patterns");
            return Err(invalid("topics", why));
        }
        if request.duration.is_some_and(|time| time < MIN_DURATION) {
            let why = "the duration of a revocation must be at least 10s";
            return Err(invalid("duration", why.to_owned()));
        }
        let views = self.handle.view();
        let at_ms = checked_wall_ms(&*self.handle, &*self.clock)?;
        let after = |time: Duration| at_ms.saturating_add(millis(time));
        // The clocks of all nodes may be wrong together, which comparing them does not show.
        let others = [request.caller_ms, Some(self.steady.wall_ms(&*self.clock))];
        let mut others = others.into_iter().flatten();
        let other_ms = others.find(|other| other.abs_diff(at_ms) > CLOCK_TOLERANCE_MS);
        let row = Revoked {
            at_ms,
            until_ms: after(self.token_age.max(request.duration.unwrap_or_default())),
            ends_ms: request.duration.map(after),
            other_ms: other_ms.filter(|_| views.borrow().level >= ACCESS_RECORDS),
        };
        let push_topics = request.topics.iter().map(ToString::to_string).collect();
        self.propose(
            operator,
            &request.subject,
            row,
            describe(request),
            Some(push_topics),
        )
        .await?;
        // An earlier revocation may last longer.
        let stored = views.borrow().credentials.revoked.get(&request.subject);
        let stored_end = stored.map_or(0, |stored| stored.as_of(at_ms).end_ms());
        let ends_ms = row.ends_ms.map(|end| end.max(stored_end));
        Ok(Revocation::new(at_ms, ends_ms))
    }

    /// Records a row, and writes its audit line even if the caller leaves.
    async fn propose(
        &self,
        operator: &Operator,
        subject: &str,
        row: Revoked,
        touched: String,
        push_topics: Option<Vec<String>>,
    ) -> Result<(), Refusal> {
        let (act, what) = match TenantName::from_subject(subject) {
            Some(tenant) => ("tokens of a tenant revoked", tenant.to_string()),
            None => ("tokens revoked", subject.to_owned()),
        };
        let withdrawal = Withdrawal::Tokens {
            subject: subject.to_owned(),
            revoked_ms: row.at_ms,
            ends_ms: row.ends_ms,
            other_ms: row.other_ms,
            push_topics,
        };
        let mut entry = AuditEntry::new(operator, act, &what, touched, withdrawal);
        let subject = subject.into();
        entry.result = record_revocation(&*self.handle, Command::Revoke { subject, row }).await;
        entry.result.clone()
    }
}

/// Refuses a subject that no token can have.
pub(super) fn check_argument(subject: &str) -> Result<(), Refusal> {
    check_subject(subject).map_err(|why| {
        Refusal::new(Code::InvalidArgument, format!("the subject {why}")).field("subject")
    })
}

/// Refuses an API key in place of a subject or a name. It would stay valid, and appear in the audit
/// log and the list of revocations.
pub(super) fn check_is_no_key(text: &str, field: &'static str) -> Result<(), Refusal> {
    if !looks_like_key(text) {
        return Ok(());
    }
    let why = "this is an API key, and it is still valid: find its name with `fanfare token key list`, \
               and run `fanfare token key revoke NAME`";
    Err(Refusal::new(Code::InvalidArgument, why).field(field))
}

impl Revoker for SubjectRevoker {
    fn revoke(&self, operator: Operator, request: NewRevocation) -> Reply<Revocation> {
        let revoker = self.clone();
        async move {
            check_is_no_key(&request.subject, "subject")?;
            check_argument(&request.subject)?;
            revoker.record(&operator, &request).await
        }
        .boxed()
    }

    fn revoke_tenant(&self, operator: Operator, wanted: TenantRevocation) -> Reply<Revocation> {
        let revoker = self.clone();
        async move {
            revoker.check_tenant_level()?;
            let mut request = NewRevocation::new(wanted.tenant.subject());
            (request.duration, request.caller_ms) = (wanted.duration, wanted.caller_ms);
            revoker.record(&operator, &request).await
        }
        .boxed()
    }

    fn repeat(&self, operator: Operator, past: PastRevocation) -> Reply<()> {
        let revoker = self.clone();
        async move {
            if TenantName::from_subject(&past.subject).is_none() {
                check_argument(&past.subject)?;
            }
            let expired_ms = past.revoked_ms.saturating_add(millis(revoker.token_age));
            let row = Revoked {
                at_ms: past.revoked_ms,
                until_ms: expired_ms.max(past.ends_ms.unwrap_or(0)),
                ends_ms: past.ends_ms,
                other_ms: past.other_ms,
            };
            let now_ms = checked_wall_ms(&*revoker.handle, &*revoker.clock)?;
            if row.is_ahead(now_ms) {
                let why =
                    "the revocation is dated in the future: use `fanfare token revoke` instead";
                return Err(Refusal::new(Code::InvalidArgument, why).field("revoked_ms"));
            }
            let stored = revoker
                .handle
                .view()
                .borrow()
                .credentials
                .revoked
                .get(&past.subject);
            if stored.is_some_and(|stored| stored.as_of(now_ms).at_ms >= row.as_of(now_ms).at_ms) {
                return Ok(());
            }
            let touched = format!("tokens issued until {} ms are no longer valid", row.at_ms);
            revoker
                .propose(&operator, &past.subject, row, touched, None)
                .await
        }
        .boxed()
    }
}

/// Describes a revocation for the audit log.
fn describe(request: &NewRevocation) -> String {
    let mut touched = "tokens issued until now are no longer valid".to_owned();
    if !request.topics.is_empty() {
        let topics: Vec<_> = request.topics.iter().map(TopicPattern::as_str).collect();
        touched.push_str(&format!("; topics: {}", topics.join(" ")));
    }
    if let Some(duration) = request.duration {
        touched.push_str(&format!("; duration: {} s", duration.as_secs()));
    }
    touched
}

impl fmt::Debug for SubjectRevoker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SubjectRevoker")
    }
}

/// Keeps a remark for each problem of the revocations.
pub(crate) async fn report_revocations(
    views: watch::Receiver<Arc<View>>,
    clock: Arc<dyn Clock>,
    remarks: Remarks,
) {
    loop {
        let credentials = Arc::clone(&views.borrow().credentials);
        let problems = credentials.problems(clock.wall_ms()).into_iter();
        let problems = problems.map(|(name, remark)| (name.to_owned(), remark));
        for remark in remarks.replace_all("revocations ", problems.collect()) {
            tracing::warn!("this node {remark}");
        }
        clock.tick(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests;
