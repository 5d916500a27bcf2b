//! Applications that use the former names of renamed types and methods must keep compiling.

#![expect(deprecated, reason = "the former names are what is tested")]

use std::time::Duration;

use fanfare_client::{
    Admin, Advice, Client, Course, DisconnectWish, Ending, Endpoints, Machine, Next, OpsAnswer,
    Patience, PatternRules, Problem, PublishOptions, RuleLayer, Said, Status, Target, Told,
    TopicPattern,
};

#[test]
fn former_type_names_work_in_literals_patterns_and_paths() {
    let told = Told {
        problem: Problem::read(br#"{"code":"forbidden"}"#).unwrap(),
        status: Status::Http(403),
        cursor: None,
    };
    let Told { status, .. } = told;
    assert_eq!(
        (status, Told::advice(&told)),
        (Status::Http(403), Advice::GiveUp)
    );
    let next = Course::among(1).on_end(&Ending::Told(told.into()), Duration::ZERO, 0);
    assert_eq!(next, Next::GiveUp);

    let Patience { sending, .. } = PublishOptions::default().patience;
    assert_eq!(sending, Patience::default().sending);

    let text = "ready".to_owned();
    let said: Said<OpsAnswer> = ("n1".to_owned(), Ok(OpsAnswer { status: 200, text }));
    assert!(matches!(said.1, Ok(OpsAnswer { status: 200, .. })));
}

const _: fn(Client, Duration) -> Client = Client::patience;
const _: fn(Machine) -> Admin =
    |machine| Admin::new(machine, &Endpoints::default()).patient(Duration::ZERO, |_: &Told| {});

const _: fn(DisconnectWish) -> Target = Target::from;
const _: fn(&RuleLayer, &RuleLayer) -> bool = RuleLayer::meets;
const _: fn(&PatternRules, &TopicPattern) -> PatternRules =
    |rules, pattern| rules.set_of(pattern, &[]).0;
