//! The endpoints that are open all the time: while there is nothing behind them yet, they say so.

use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::Listener;
use fanfare_http::ConnectionLimit;
use fanfare_rpc::server::refused;

use super::base::Base;
use super::behind::Behind;
use super::grpc_guard::guarded;
use super::{Mode, listeners, settings};
use crate::config::Config;
use crate::descriptors::DescriptorBudget;
use crate::health::Health;
use crate::ops;

/// Connections beside those of sessions: publishers, polls, operators.
const OTHERS: usize = 2_048;
/// When to ask a node again that is starting, in ms.
const SOON: u64 = 1_000;

/// The public endpoints.
pub(crate) struct Public {
    pub(crate) edge: Behind,
    pub(crate) grpc: Behind,
}

impl Public {
    /// Opens them: from now on whoever comes is told that the node is starting.
    pub(crate) fn open(
        base: &Base,
        config: &Config,
        mode: &Mode,
        edge: Box<dyn Listener>,
        grpc: Box<dyn Listener>,
    ) -> Result<Self> {
        let settings = settings::edge(config, mode)?;
        let (rng, health) = (Arc::clone(&base.rng), base.health.clone());
        let (of_edge, of_grpc) = (health.clone(), health.clone());
        // Strangers are not told where the other nodes are.
        let missing = Arc::new(move || {
            if of_edge.no_cluster().is_some() {
                let why = "this node is running but does not belong to a cluster yet: its operator can create \
                           one with `fanfare cluster init`, or correct its `seeds`";
                return without_cluster(why.to_owned());
            }
            let why = of_edge.ready().err().map(|why| why.to_string());
            waits(&why.unwrap_or_else(about_to_serve))
        });
        let ready = Arc::new(move || health.ready());
        let edges = fanfare_edge::early(settings, rng, missing, ready);
        let public = Self {
            edge: Behind::new(|_| edges),
            grpc: Behind::new(|_| {
                guarded(
                    Router::new().fallback(async move |request: Request| -> Response {
                        refused(request.uri().path(), starting(&of_grpc))
                    }),
                )
            }),
        };
        let sessions = config.edge.max_sessions;
        let limits = listeners::public_limits(sessions.saturating_add(OTHERS), &config.edge);
        let limit = ConnectionLimit::new(
            DescriptorBudget::here().connections,
            Arc::clone(&base.metrics.connections),
        );
        let open = |name, listener, behind: &Behind| {
            let (ground, tasks) = (base.ground(), &base.tracker);
            listeners::open(ground, tasks, name, listener, behind.clone(), limits);
        };
        let addresses = settings::connections(&config.edge)?;
        open(
            "edge",
            limit.apply(edge, move |ip| addresses.admit(ip)),
            &public.edge,
        );
        // Backends share an address.
        open("grpc", limit.apply(grpc, |_| Some(())), &public.grpc);
        Ok(public)
    }
}

/// Opens the operator's endpoint: from now on it says whether the node lives.
pub(crate) fn operators(base: &Base, config: &Config, listener: Box<dyn Listener>) -> Behind {
    let gate = ops::Gate::new(&config.ops);
    let behind = Behind::new(|later| ops::early(base.health.clone(), later, gate));
    let limits = listeners::public_limits(DescriptorBudget::here().operators, &config.edge);
    let (ground, tasks) = (base.ground(), &base.tracker);
    listeners::open(ground, tasks, "ops", listener, behind.clone(), limits);
    behind
}

fn starting(health: &Health) -> Refusal {
    if let Some(none) = health.no_cluster() {
        return without_cluster(none);
    }
    waits(&health.explain().err().unwrap_or_else(about_to_serve))
}

/// Who only wants to know how it stands need not wait.
fn without_cluster(why: String) -> Refusal {
    let refusal = Refusal::new(Code::NotReady, why).retry_after(SOON);
    refusal.field("cluster")
}

fn about_to_serve() -> String {
    "it is almost ready".to_owned()
}

fn waits(why: &str) -> Refusal {
    Refusal::new(Code::NotReady, format!("this node is starting: {why}")).retry_after(SOON)
}
