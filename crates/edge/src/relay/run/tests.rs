use fanfare_core::position::Position;

use super::*;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Prefixed(char);

impl Encoder for Prefixed {
    type Output = String;

    fn encode(self, topic: &TopicName, _: &Run) -> String {
        format!("{}{topic}", self.0)
    }
}

#[test]
fn only_the_first_use_by_a_single_reader_is_a_sole_use() {
    let run = |has_one_reader| {
        let run = Run {
            after: Position::NONE,
            messages: Vec::new(),
        };
        EdgeRun::new("news".parse().unwrap(), run).with_one_reader(has_one_reader)
    };
    assert!(!run(false).take_sole_use());
    let run = run(true);
    assert_eq!([run.take_sole_use(), run.take_sole_use()], [true, false]);
}

#[test]
fn each_format_is_encoded_once() {
    let run = Run {
        after: Position::NONE,
        messages: Vec::new(),
    };
    let run = EdgeRun::new("news".parse().unwrap(), run);
    let (hash, at) = (run.encoded(Prefixed('#')), run.encoded(Prefixed('@')));
    assert_eq!((hash.as_str(), at.as_str()), ("#news", "@news"));
    assert!(std::ptr::eq(hash, run.encoded(Prefixed('#'))));
    assert!(std::ptr::eq(at, run.encoded(Prefixed('@'))));
}
