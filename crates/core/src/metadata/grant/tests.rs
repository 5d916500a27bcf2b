use super::*;
use crate::testing::topic;

fn rights(subject: Option<&str>, grants: Grants) -> Rights {
    Rights {
        subject: subject.map(Arc::from),
        grants: Arc::new(grants),
        ..Rights::default()
    }
}

#[test]
fn history_alone_allows_reading_and_no_session() {
    let grants = Grants {
        history: vec!["news".parse().unwrap()],
        ..Grants::default()
    };
    assert!(grants.may(Act::Read, &topic("news")));
    assert!(!grants.may(Act::Subscribe, &topic("news")));
}

#[test]
fn deleting_needs_its_own_grant_or_admin() {
    let all = || vec![">".parse().unwrap()];
    let member = Grants {
        subscribe: all(),
        publish: all(),
        ..Grants::default()
    };
    assert!(!member.may(Act::Delete, &topic("chat.7")));
    let moderator = Grants {
        delete: vec!["chat.*".parse().unwrap(), "$sys.*".parse().unwrap()],
        ..Grants::default()
    };
    assert!(moderator.may(Act::Delete, &topic("chat.7")));
    assert!(!moderator.may(Act::Read, &topic("chat.7")));
    assert!(!moderator.may(Act::Delete, &topic("news")));
    assert!(!moderator.may(Act::Delete, &topic("$sys.probe")));
    let closing = Grants::open_until(Some(member));
    assert!(closing.may(Act::Delete, &topic("news")));
    assert!(closing.will_deny(Act::Delete, &topic("news")));
}

#[test]
fn publishing_to_system_topics_is_never_allowed() {
    let system = topic("$sys.probe");
    assert!(!Grants::open().may(Act::Publish, &system));
    let named = Grants {
        subscribe: vec!["$sys.*".parse().unwrap()],
        publish: vec!["$sys.*".parse().unwrap()],
        ..Grants::default()
    };
    let named = rights(Some("probe"), named);
    assert_eq!(named.check(Act::Subscribe, &system), Ok(()));
    let refusal = named.check(Act::Publish, &system).unwrap_err();
    assert_eq!(refusal.code, Code::InvalidTopic);
}

#[test]
fn anonymous_callers_are_unauthenticated_and_known_ones_forbidden() {
    let news = topic("news");
    for act in [Act::Subscribe, Act::Read, Act::Publish] {
        let code = |subject| {
            let refused = rights(subject, Grants::default()).check(act, &news);
            refused.unwrap_err().code
        };
        assert_eq!(code(None), Code::Unauthenticated);
        assert_eq!(code(Some("anna")), Code::Forbidden);
    }
    assert!(rights(None, Grants::open()).check_admin().is_ok());
    assert!(
        rights(Some("anna"), Grants::default())
            .check_admin()
            .is_err()
    );
}

#[test]
fn an_open_node_knows_which_sessions_closing_it_would_end() {
    let left = Grants {
        subscribe: vec!["news".parse().unwrap()],
        ..Grants::default()
    };
    let open = Grants::open_until(Some(left));
    assert!(open.may(Act::Publish, &topic("news")) && open.may(Act::Read, &topic("chat.7")));
    assert!(!open.will_deny(Act::Read, &topic("news")));
    assert!(open.will_deny(Act::Publish, &topic("news")) && open.will_deny_admin());
    assert!(!Grants::open().will_deny(Act::Publish, &topic("news")));
}
