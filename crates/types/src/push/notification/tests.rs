use super::*;
use crate::testing::topic;

#[test]
fn notifications_collapse_by_topic_and_tag_or_else_by_position() {
    let key = |name, tag: Option<&str>, offset| {
        let mut notification = Notification::new("Hello");
        notification.tag = tag.map(str::to_owned);
        notification.collapse_key(&topic(name), Position::new(7, offset))
    };
    assert_eq!(key("a", None, 1).len(), 32);
    assert_eq!(key("a", Some("t"), 1), key("a", Some("t"), 2));
    assert_ne!(key("a", Some("t"), 1), key("b", Some("t"), 1));
    assert_ne!(key("a", None, 1), key("a", None, 2));
    assert_ne!(key("a", None, 1), key("a", Some("7-1"), 1));
}
