//! Checks ends, state, authors and trims during a rolling upgrade. Until the feature level is raised,
//! new nodes must refuse them. Afterwards they must work on every node.

use anyhow::{Result, ensure};
use fanfare_checker::Event;
use fanfare_client::Admin;
use fanfare_core::level::ENDS;
use fanfare_tests::load::{Operator, Plan, print_progress};
use fanfare_tests::wait;
use fanfare_tests::wire::grpc;
use fanfare_tests::wire::http;
use fanfare_tests::wire::refused::Refused;
use fanfare_tests::wire::session::Node;
use fanfare_workload::actions::ActionLoad;
use tokio_util::sync::CancellationToken;

use super::gate::ADVICE;

/// How many ends and states the clients must have seen.
const ENOUGH: usize = 8;

/// Verifies that an upgraded node refuses the new requests, unless the cluster has their level already.
pub(super) async fn verify_refused(operator: &Operator<'_>, node: &Node) -> Result<()> {
    let limit = operator.limit();
    let view = wait::until("the feature level", limit, || grpc::view(&node.grpc)).await?;
    if view.storage.is_some_and(|storage| storage.level >= ENDS) {
        return Ok(());
    }
    for (method, route, query) in [
        ("POST", "publish", "&end=done"),
        ("POST", "publish", "&set=card"),
        ("POST", "publish", "&unset=card"),
        ("POST", "publish", "&author=anna"),
        ("GET", "state", ""),
        ("DELETE", "messages", "&through=1-0"),
    ] {
        // If such a message were stored in a topic of the load, the checker would report it.
        let path = format!("/v1/{route}?topic={}{query}", Plan::topic(0));
        wait::until(&format!("a refusal of {path}"), limit, || async {
            let response = http::send(&node.edge, method.parse()?, &path, &[], "").await?;
            let Refused { code, detail } = Refused::from_json(&response.json()?);
            let is_refused = code == "invalid_argument" && detail.contains(ADVICE);
            ensure!(is_refused, "{}: {}", response.status, response.text());
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Adds clients of ends and state to the load for a moment. The checker verifies what they observe.
pub(super) async fn exercise(operator: &Operator<'_>) -> Result<()> {
    let (env, limit) = (operator.traffic.environment(), operator.limit());
    let endpoints = fanfare_workload::endpoints(&env.nodes.all());
    let admin = Admin::new(env.machine.clone(), &endpoints);
    let put_rules = || Box::pin(ActionLoad::put_rules(&admin));
    wait::until("the new rules", limit, put_rules).await?;
    let stop = CancellationToken::new();
    let clients = ActionLoad::LIGHT.run(env.clone(), stop.clone());
    let enough = async {
        let _stop = stop.drop_guard();
        wait::until("ends and states", limit, || async {
            let ends = env.events.count(|e| matches!(e, Event::Ended { .. }));
            let states = env.events.count(|e| matches!(e, Event::State { .. }));
            ensure!(ends.min(states) >= ENOUGH, "{ends} ends, {states} states");
            Ok(())
        })
        .await
    };
    let (finished, seen) = tokio::join!(wait::within("their clients", limit, clients), enough);
    finished??;
    seen?;
    print_progress("topics end and keep state on the upgraded cluster");
    Ok(())
}
