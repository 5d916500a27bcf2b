//! Tests for membership calls.

use super::*;

#[tokio::test(start_paused = true)]
async fn remote_members_respond_like_local_ones() {
    let pair = pair();
    let members = pair.members();
    assert_eq!(members.identify("n1".to_owned()).await, Ok(info()));
    let adopt = |node| Adopt {
        cluster: identity(1).cluster,
        node: NodeId(node),
        disk: identity(2).disk,
        view: view(&[]),
    };
    assert_eq!(members.adopt(adopt(2)).await, Ok(()));
    let taken = AdoptError::Member {
        cluster: identity(1).cluster,
        node: NodeId(5),
    };
    assert_eq!(members.adopt(adopt(5)).await, Err(taken));
    let named = |name: &str| NodeInfo {
        name: name.to_owned(),
        ..info()
    };
    let name_taken = fanfare_core::view::Refusal::NameTaken { node: NodeId(1) };
    for (name, response) in [
        ("n4", Ok(NodeId(4))),
        ("stranger", Err(JoinError::Closed)),
        ("taken", Err(JoinError::Refused(name_taken))),
        ("early", Err(JoinError::Later("no leader".to_owned()))),
    ] {
        assert_eq!(members.join(named(name)).await, response);
    }
    let heartbeat = crate::testing::heartbeat();
    assert_eq!(
        members.heartbeat(envelope(2), heartbeat.clone()).await,
        Ok(heartbeat.clone())
    );
    let wrong_node = CallError::NotForMe {
        cluster: None,
        node: Some(NodeId(2)),
    };
    assert_eq!(
        members.heartbeat(envelope(4), heartbeat).await,
        Err(wrong_node)
    );
    assert_eq!(
        *members.view(envelope(2)).await.unwrap(),
        view(&[(2, "n2:7070".to_owned())])
    );
    let within = Duration::from_secs(5);
    let level = members
        .propose(envelope(2), Command::SetLevel { level: 3 }, within)
        .await;
    let refused = fanfare_core::view::Refusal::LevelNotAbove { level: 3 };
    assert_eq!(level, Ok(Outcome::Refused(refused)));
    let begun = Command::ShardBegun { shard: ShardId(1) };
    let elsewhere = ProposeError::NotLeader {
        leader: Some(NodeId(1)),
    };
    assert_eq!(
        members.propose(envelope(2), begun, within).await,
        Err(elsewhere)
    );
}

#[tokio::test(start_paused = true)]
async fn a_proposal_is_unknown_only_if_it_was_sent() {
    let pair = pair();
    let remove = Command::RemoveNode { node: NodeId(4) };
    let within = Duration::from_millis(50);
    let members = pair.members();
    assert_eq!(
        members.propose(envelope(2), remove.clone(), within).await,
        Err(ProposeError::Unknown)
    );
    for address in [nowhere(), "no address".to_owned()] {
        let members = pair.clients.members(&address);
        let failed = members.propose(envelope(2), remove.clone(), within).await;
        assert!(
            matches!(failed, Err(ProposeError::Unreachable(_))),
            "{failed:?}"
        );
        let failed = members.identify("n1".to_owned()).await;
        assert!(
            matches!(failed, Err(CallError::Unreachable(_))),
            "{failed:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_its_copies() {
    let pair = pair();
    let reported = pair.members().copies(envelope(2)).await.unwrap();
    assert_eq!(reported.damaged, [ReplicaId(2)]);
    let copies = reported.copies;
    assert_eq!(copies.len(), 2);
    assert_eq!((copies[0].shard, copies[0].last), (None, None));
    assert_eq!(copies[1].last.unwrap().index, 8);
    assert_eq!(copies[1].voters, [ReplicaId(1), ReplicaId(2)]);
    assert!(copies[0].serves && !copies[1].serves);
}

/// A firewall that refuses new connections while it is closed, and keeps the open ones.
#[derive(Default)]
struct Firewall(Mutex<bool>);

impl Connector for Firewall {
    fn connect(&self, address: &str) -> BoxFuture<'static, std::io::Result<fanfare_host::Stream>> {
        match *self.0.lock() {
            true => machine().connect(&nowhere()),
            false => machine().connect(address),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_connection_is_known_although_the_heartbeats_still_work() {
    let (pair, firewall) = (pair(), Arc::new(Firewall::default()));
    let (clients, address) = (
        clients(&pair.caller, firewall.clone()),
        &pair.served.address,
    );
    let members = clients.members(address);
    assert!(members.copies(envelope(2)).await.is_ok());
    *firewall.0.lock() = true;
    assert!(clients.can_connect(address).await, "none was needed");
    let (_drafts, sent) = mpsc::channel(1);
    let mut responses = clients
        .peer(NodeId(2))
        .unwrap()
        .publish(batches(sent, |_| 0));
    assert!(responses.next().await.is_none());
    assert!(members.copies(envelope(2)).await.is_ok());
    assert!(!clients.can_connect(address).await);
    *firewall.0.lock() = false;
    assert!(clients.can_connect(address).await);
}
