use super::*;
use crate::fair::testing::declared;

fn path<'a>(tenants: &Tenants, name: &'a str) -> Vec<&'a str> {
    tenants.path(name).collect()
}

#[test]
fn a_topic_pays_with_each_of_its_prefixes_and_presence_with_its_room() {
    let none = Tenants::default();
    for name in ["t.acme.chat", "$events.t.acme.chat", "$members.t.acme.chat"] {
        assert_eq!(path(&none, name), ["t.", "t.acme.", "t.acme.chat"]);
    }
    assert_eq!(path(&none, "t.acme."), ["t.", "t.acme."]);
    assert_eq!(path(&Tenants::each_topic(), "t.acme.chat"), ["t.acme.chat"]);
}

#[test]
fn a_tenant_is_a_child_of_the_root() {
    let tenants = declared(&["t.*.>", "app.eu.big.>", ">", "news"]);
    assert_eq!(path(&tenants, "t.acme.chat"), ["t.acme.", "t.acme.chat"]);
    assert_eq!(path(&tenants, "t.acme"), ["t.", "t.acme"]);
    assert_eq!(path(&tenants, "app.eu.big.x")[0], "app.eu.big.");
    assert_eq!(path(&tenants, "app.eu.bigger.x")[0], "app.");
    assert!(tenants.is_under("t.acme", "t.") && !tenants.is_under("t.acme.chat", "t."));
    assert!(tenants.is_under("$events.t.acme.chat", "$events.t.acme."));
    assert!(!tenants.is_under("$events.t.acme.chat", "t.acme."));
}
