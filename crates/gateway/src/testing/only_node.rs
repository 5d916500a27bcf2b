//! A cluster of one node, for the services through which adapters call all nodes.

use std::sync::{Arc, OnceLock, Weak};

use fanfare_core::id::NodeId;
use fanfare_rpc::inspect::{
    AdapterRequest, Adapters, InspectResponse, KnownNode, Nodes, Responses,
};
use futures_util::future::{BoxFuture, FutureExt as _};

use crate::Gateway;

const ID: NodeId = NodeId(1);
const NAME: &str = "n1";

/// Lets the adapters of a gateway that has started call themselves.
pub(crate) fn start_as_only_node(gateway: &Gateway) {
    let node = Arc::new(OnlyNode::default());
    let nodes: Arc<dyn Nodes> = node.clone();
    let adapters = gateway
        .cluster()
        .start(gateway.edge().clone(), nodes, "test");
    node.0.get_or_init(|| adapters);
}

#[derive(Default)]
struct OnlyNode(OnceLock<Weak<dyn Adapters>>);

impl OnlyNode {
    fn adapters(&self) -> Arc<dyn Adapters> {
        self.0.get().and_then(Weak::upgrade).unwrap()
    }
}

impl Nodes for OnlyNode {
    fn direct(&self) -> Vec<KnownNode> {
        vec![KnownNode {
            id: ID,
            name: NAME.to_owned(),
            alive: true,
        }]
    }

    fn call(
        &self,
        _: NodeId,
        _: KnownNode,
        requests: Vec<AdapterRequest>,
    ) -> BoxFuture<'_, InspectResponse> {
        let response = self.adapters().respond(requests);
        response.map(InspectResponse::from).boxed()
    }

    fn call_all(&self, request: AdapterRequest) -> BoxFuture<'_, Responses> {
        let response = self.adapters().respond(vec![request]);
        response
            .map(|response| Responses::from([(ID, (NAME.to_owned(), response))]))
            .boxed()
    }
}
