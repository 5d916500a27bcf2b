use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn watched(nodes: &[u64]) -> (Detector, BTreeSet<NodeId>) {
    let nodes: BTreeSet<NodeId> = nodes.iter().copied().map(NodeId).collect();
    let mut detector = Detector::new(SECOND * 3, SECOND * 60);
    detector.tick(&nodes, SECOND);
    (detector, nodes)
}

#[test]
fn a_silent_node_is_suspected_until_its_next_heartbeat() {
    let (mut detector, nodes) = watched(&[1, 2]);
    for second in 2..=4 {
        detector.tick(&nodes, SECOND * second);
        detector.record_message(NodeId(1), SECOND * second);
    }
    assert!(detector.is_alive(NodeId(1), SECOND * 4));
    assert!(!detector.is_alive(NodeId(2), SECOND * 4));
    detector.record_message(NodeId(2), SECOND * 4);
    assert!(detector.is_alive(NodeId(2), SECOND * 4));
}

#[test]
fn a_node_is_away_only_after_minutes() {
    let (mut detector, nodes) = watched(&[1, 2]);
    for second in 2..=61 {
        detector.tick(&nodes, SECOND * second);
        detector.record_message(NodeId(1), SECOND * second);
        let away = detector.away(SECOND * second);
        assert_eq!(away.contains(&NodeId(2)), second == 61, "at {second} s");
        assert!(!away.contains(&NodeId(1)));
    }
}

#[test]
fn a_paused_process_suspects_no_other_node() {
    let (mut detector, nodes) = watched(&[1, 2]);
    detector.tick(&nodes, SECOND * 600);
    assert!(detector.is_alive(NodeId(1), SECOND * 600));
    assert_eq!(detector.away(SECOND * 600), BTreeSet::new());
}

#[test]
fn a_node_that_left_is_not_watched() {
    let (mut detector, _) = watched(&[1, 2]);
    detector.tick(&BTreeSet::from([NodeId(1)]), SECOND * 2);
    detector.record_message(NodeId(2), SECOND * 2);
    assert_eq!(detector.silence(NodeId(2), SECOND * 2), None);
}
