//! Version 11: feature level 11 adds the zones of nodes.

use fanfare_core::testing::set_zone;
use fanfare_core::view::Command;

use crate::log::{assert_view_matches_golden, bootstrap};

#[test]
fn the_view_keeps_the_zones_of_nodes() {
    let mut new = bootstrap(11, 1, 1);
    new.nodes[0].zone = Some("a".to_owned());
    let commands = vec![
        ("bootstrap", Command::Bootstrap(new)),
        ("set_zone", set_zone(1, Some("b"))),
        ("clear_zone", set_zone(1, None)),
    ];
    assert_view_matches_golden("v11/zones", commands);
}
