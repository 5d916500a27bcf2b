//! Tests of the order in which flows and tenants are served.

use super::*;

/// Queues 100 messages of each of these senders, and returns the senders of the first 30 places.
fn first_places(senders: &[String]) -> Vec<&'static str> {
    let mut node = Node::new();
    let mut places = node.fill(LEADER);
    for who in senders.iter().cycle().take(100 * senders.len()) {
        node.enter(LEADER, who, Wait::Request, 10);
    }
    let mut served = Vec::new();
    while served.len() < 30 {
        node.windows.leave(node.now, places.remove(0), None);
        for (who, place) in node.windows.take_decisions() {
            served.push(&*who.leak());
            places.push(place.unwrap());
        }
    }
    served
}

fn beside_users(tenant: &str, who: &str) -> usize {
    let users = (0..200).map(|user| format!("{tenant}/user{user}"));
    let served = first_places(&Vec::from_iter(users.chain([who.to_owned()])));
    served.iter().filter(|one| **one == who).count()
}

#[test]
fn tenants_share_equally_however_many_users_they_have() {
    assert_eq!(beside_users("big", "small/ann"), 15);
}

#[test]
fn the_backends_of_a_tenant_get_twice_the_share_of_its_users() {
    assert_eq!(beside_users("big", "big/$key.backend"), 20);
}

#[test]
fn a_message_counts_for_its_users_tenant_or_else_for_its_topics() {
    let tenant = |who, prefix, declared| flow(who).under(prefix, declared).tenant();
    let [a, b] = ["t.a.", "t.b."].map(TenantId::of);
    assert_eq!(tenant("t.a./ann", "t.b.x.", Some("t.b.")), a);
    assert_eq!(tenant("t.a./$key.all", "t.b.x.", Some("t.b.")), b);
    assert_eq!(tenant("ann", "t.b.x.", Some("t.b.")), b);
    assert_eq!(tenant("ann", "chat.", None), tenant("bob", "chat.", None));
}

#[test]
fn a_reader_of_large_states_has_few_in_flight_and_delays_no_other_reader() {
    let mut node = Node::new();
    let read = |node: &mut Node, who: &str| {
        let flow = flow(who);
        let request = Request {
            read: Some(ReadKind::State),
            ..Request::new(Stage::Read(N1), &flow, Wait::Read, node.now)
        };
        node.windows.enter(node.now, &request, || who.to_owned())
    };
    let Entry::Admitted(first) = read(&mut node, "greedy") else {
        panic!("an empty window has room");
    };
    let (sent, size) = (node.now, Some((ReadKind::State, 1 << 20)));
    node.windows.leave(
        node.now,
        first,
        Some(Response {
            sent,
            has_succeeded: true,
            read: size,
        }),
    );

    let mut is_admitted = |who| matches!(read(&mut node, who), Entry::Admitted(_));
    assert_eq!((0..100).filter(|_| is_admitted("greedy")).count(), 1);
    assert!(is_admitted("new"));
}

#[test]
fn a_flow_with_long_turns_gets_fewer_of_them() {
    let mut node = Node::new();
    node.park(Class::Read, "large", 100);
    node.park(Class::Read, "small", 100);
    let mut large_turns = 0;
    for _ in 0..42 {
        let who = node.turns.next_pass(node.now, Duration::from_nanos(1))[0];
        let took = Duration::from_micros(if who == "large" { 1_000 } else { 50 });
        node.turns
            .on_turn(Class::Read, (Class::Read, &flow(who)), took);
        large_turns += u32::from(who == "large");
    }
    assert_eq!(large_turns, 2);
}

#[test]
fn workers_that_share_a_flow_get_most_turns_once_they_have_waited_long() {
    let shared_turns = |others| {
        let mut node = Node::new();
        node.park(Class::Publish, "shared", 100);
        node.pass(200);
        for other in 0..others {
            node.park(Class::Publish, format!("user{other}").leak(), 1);
        }
        let pass = node.turns.next_pass(node.now, MS(2));
        pass.iter().filter(|who| **who == "shared").count()
    };
    assert_eq!([150, 1_000].map(shared_turns), [31, 1]);
}

#[test]
fn the_request_heads_of_a_flood_do_not_pile_up_on_a_shared_proxy() {
    let mut node = Node::new();
    node.park(Class::Handshake, "proxy", 100);
    node.park(Class::Publish, "noisy", 100);
    let mut heads = 0;
    for _ in 0..100 {
        let is_head = node.turns.next_pass(node.now, Duration::from_nanos(1)) == ["proxy"];
        let class = if is_head {
            Class::Handshake
        } else {
            Class::Publish
        };
        let took = Duration::from_micros(50);
        node.turns
            .on_turn(class, (Class::Publish, &flow("noisy")), took);
        heads += u32::from(is_head);
    }
    assert_eq!(heads, 100);
}

#[test]
fn a_full_window_delays_neither_a_light_flow_nor_another_leader() {
    let mut node = Node::new();
    node.fill(LEADER);
    for (stage, who) in [(LEADER, "quiet"), (Stage::Publish(NodeId(2)), "noisy")] {
        let entry = node.enter(stage, who, Wait::Request, 1);
        assert!(matches!(entry, Entry::Admitted(_)), "{who}");
    }
}

#[test]
fn express_places_leave_half_of_the_window_to_the_waiting_requests() {
    let mut node = Node::new();
    node.fill(Stage::Bulk);
    let mut enter = |user| node.enter(Stage::Bulk, &format!("user{user}"), Wait::Request, 32);
    let passed = (0..100).filter(|user| matches!(enter(*user), Entry::Admitted(_)));
    assert_eq!(passed.count(), 8);
}

#[test]
fn flows_alternate_however_many_requests_they_have() {
    let mut node = Node::new();
    let mut places = node.fill(LEADER);
    for who in [["noisy"; 500].as_slice(), &["modest"; 2]].concat() {
        node.enter(LEADER, who, Wait::Request, 10);
    }
    let report = node.windows.take_report(node.now, &mut node.turns);
    let largest = &report.classes[Class::Publish as usize].largest;
    assert_eq!(*largest, Some(("subject noisy".to_owned(), 500)));
    for place in places.drain(..40) {
        node.windows.leave(node.now, place, None);
    }
    assert_eq!(
        node.decided(),
        [("noisy", true), ("modest", true)].repeat(2)
    );
}

#[test]
fn a_handshake_that_follows_a_wave_from_its_address_does_not_wait_for_it() {
    let mut node = Node::new();
    node.park(Class::Handshake, "proxy", 1_000);
    node.turns
        .push(node.now, (Class::Handshake, &flow("proxy")), false, "late");
    assert_eq!(
        node.turns.next_pass(node.now, MS(1))[..2],
        ["proxy", "late"]
    );
}

#[test]
fn classes_get_equal_time_although_their_turns_differ_in_length() {
    let mut node = Node::new();
    for _ in 0..1_000 {
        node.turns
            .on_turn(Class::Handshake, (Class::Read, &flow("tls")), MS(1));
    }
    node.park(Class::Handshake, "tls", 1_000);
    node.park(Class::Publish, "backend", 1_000);
    let pass = node.turns.next_pass(node.now, Duration::from_micros(9_990));
    let count = |who| pass.iter().filter(|task| **task == who).count();
    assert_eq!(["tls", "backend"].map(count), [5, 100]);
}
