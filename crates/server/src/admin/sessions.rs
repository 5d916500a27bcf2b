//! Lists, disconnects and traces sessions on all nodes, and merges the responses.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::check_subject;
use fanfare_core::id::NodeId;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::inspect::{
    ClusterSessions, NodeReport, NodeRequest, NodeResponse, Responses, SessionAdmin, SessionQuery,
};
use fanfare_rpc::public::{Caller, Reply};
use fanfare_rpc::roster::{SessionsRequest, Target, Unresponsive, parse_session_id};
use fanfare_rpc::trace::{ClusterTrace, TraceAdmin, TraceCoverage, TraceEntry, TraceQuery};

use super::inspector::TIMEOUT;
use super::{Admin, audit};

/// The timeout for metrics, which are requested repeatedly.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(1_500);

impl SessionAdmin for Admin {
    fn all_sessions(&self, caller: Caller, query: SessionQuery) -> Reply<ClusterSessions> {
        self.as_operator(&caller, |admin, _| async move {
            let SessionQuery { whom, after, limit } = query;
            let request = |node: NodeId| {
                let after = after.and_then(|(last, number)| match node.cmp(&last) {
                    Ordering::Less => Some(u64::MAX),
                    Ordering::Equal => Some(number),
                    Ordering::Greater => None,
                });
                NodeRequest::Sessions(SessionsRequest {
                    after,
                    limit,
                    whom: whom.clone(),
                })
            };
            Ok(merge_sessions(
                admin.inspector.ask_all(TIMEOUT, request).await,
                limit,
            ))
        })
    }

    fn disconnect_all(&self, caller: Caller, target: Target) -> Reply<(u64, Vec<Unresponsive>)> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let request = |_| NodeRequest::Disconnect(target.clone());
            let responses = admin.inspector.ask_all(TIMEOUT, request).await;
            let (closed, missing) = merge_disconnects(responses, &target);
            audit::log_disconnect(&operator, &target, closed, missing.len());
            Ok((closed, missing))
        })
    }
}

impl TraceAdmin for Admin {
    fn trace(&self, caller: Caller, query: TraceQuery) -> Reply<ClusterTrace> {
        self.as_operator(&caller, |admin, _| async move {
            if query.subject.is_empty() {
                let why = "the subject must not be empty";
                return Err(Refusal::new(Code::InvalidArgument, why).field("subject"));
            }
            let seen = query.after.clone().unwrap_or_default();
            let request = |node| NodeRequest::Trace {
                subject: query.subject.clone(),
                after: seen.0.get(&node).copied().unwrap_or(0),
            };
            Ok(merge_traces(
                admin.inspector.ask_all(TIMEOUT, request).await,
                &query,
            ))
        })
    }

    fn erase_trace(&self, caller: Caller, subject: String) -> Reply<Vec<String>> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            check_subject(&subject)
                .map_err(|why| Refusal::new(Code::InvalidArgument, why).field("subject"))?;
            let request = |_| NodeRequest::EraseTrace(subject.clone());
            let mut missed = admin.inspector.ask_all(TIMEOUT, request).await;
            let asked = missed.len();
            missed.retain(|_, (_, response)| !matches!(response, NodeResponse::Done));
            let touched = format!("{} of {asked} nodes", asked - missed.len());
            operator.log_action("erased a trace", &subject, &touched, &Ok(()));
            Ok(missed.into_values().map(|(node, _)| node).collect())
        })
    }
}

impl Admin {
    /// Returns the metrics and health of the nodes that respond. The caller must authorize this.
    pub(crate) async fn survey(&self) -> Vec<NodeReport> {
        let responses = self
            .inspector
            .ask_all(SURVEY_TIMEOUT, |_| NodeRequest::Report);
        let mut reports = Vec::new();
        for (_, response) in responses.await.into_values() {
            if let NodeResponse::Report(report) = response {
                reports.push(report);
            }
        }
        reports
    }
}

fn unresponsive(node: String, response: NodeResponse) -> Unresponsive {
    let NodeResponse::Failed(reason) = response else {
        let reason = "its response does not match the request".to_owned();
        return Unresponsive { node, reason };
    };
    Unresponsive { node, reason }
}

fn merge_sessions(responses: Responses, limit: usize) -> ClusterSessions {
    let mut all = ClusterSessions::default();
    for (node, response) in responses.into_values() {
        let NodeResponse::Sessions(page) = response else {
            all.unresponsive.push(unresponsive(node, response));
            continue;
        };
        // The next page continues at the first node that has more.
        if !all.more {
            let room = limit - all.sessions.len();
            all.more = page.next.is_some() || page.sessions.len() > room;
            let sessions = page.sessions.into_iter().take(room);
            all.sessions
                .extend(sessions.map(|info| (node.clone(), info)));
        }
    }
    all
}

fn merge_disconnects(mut responses: Responses, target: &Target) -> (u64, Vec<Unresponsive>) {
    if let Target::Session(session) = target
        && let Some((owner, _)) = parse_session_id(session)
        && responses.contains_key(&owner)
    {
        responses.retain(|node, _| *node == owner);
    }
    let (mut closed, mut missing) = (0, Vec::new());
    for (node, response) in responses.into_values() {
        if let NodeResponse::Disconnected(count) = response {
            closed += count;
        } else {
            missing.push(unresponsive(node, response));
        }
    }
    (closed, missing)
}

fn merge_traces(responses: Responses, query: &TraceQuery) -> ClusterTrace {
    let mut trace = ClusterTrace::default();
    trace.cursor = query.after.clone().unwrap_or_default();
    let mut queues = Vec::new();
    for (id, (node, response)) in responses {
        let NodeResponse::Trace(mut page) = response else {
            trace.unresponsive.push(unresponsive(node, response));
            continue;
        };
        page.events.sort_by_key(|event| event.seq);
        queues.push((id, node.clone(), VecDeque::from(page.events)));
        let since_ms = page.since_ms;
        trace.nodes.push(TraceCoverage { node, since_ms });
    }
    // Every run of an edge node has a new ID, so the cursor would grow without this.
    if trace.unresponsive.is_empty() {
        trace
            .cursor
            .0
            .retain(|id, _| queues.iter().any(|queue| queue.0 == *id));
    }
    queues.retain(|queue| !queue.2.is_empty());
    let (total, limit) = (
        queues.iter().map(|queue| queue.2.len()).sum::<usize>(),
        query.limit as usize,
    );
    trace.more = total > limit;
    let skipped = match query.after {
        Some(_) => 0,
        None => total.saturating_sub(limit),
    };
    // Each node's events are taken in its own order, so that the cursor skips none if a clock jumps.
    for at in 0..total.min(skipped + limit) {
        let waiting = queues.iter_mut().filter(|queue| !queue.2.is_empty());
        if let Some((id, node, events)) = waiting.min_by_key(|queue| queue.2[0].time_ms)
            && let Some(event) = events.pop_front()
        {
            trace.cursor.0.insert(*id, event.seq);
            if at >= skipped {
                trace.entries.push(TraceEntry {
                    node: node.clone(),
                    event,
                });
            }
        }
    }
    trace.entries.sort_by_key(|entry| entry.event.time_ms);
    trace
}
