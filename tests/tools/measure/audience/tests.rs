use super::*;

#[test]
fn the_surviving_edge_nodes_have_room_for_all_clients() {
    assert_eq!(count_edges(1_000_000, None, 20_000).unwrap(), 68);
    assert_eq!(count_edges(1_000_000, None, u64::MAX).unwrap(), 14);
    assert_eq!(count_edges(100, None, 1_024).unwrap(), 4);
    assert!(count_edges(1_000_000, Some(65), 20_000).is_err());
}

#[test]
fn more_edge_nodes_than_a_cluster_accepts_are_refused() {
    assert!(count_edges(1_000_000, None, 1_024).is_err());
    assert!(count_edges(100, Some(257), 20_000).is_err());
}

#[test]
fn the_error_of_a_missing_binary_has_its_path_and_the_variable() {
    let dir = tempfile::tempdir().unwrap();
    let error = fleet::ensure_runs(&dir.path().join("nope")).unwrap_err();
    assert!(
        error.to_string().contains("nope: set FANFARE_BIN"),
        "{error}"
    );
}
