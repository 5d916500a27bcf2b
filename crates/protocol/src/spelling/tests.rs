use super::*;

fn assert_round_trips<T: Spelled + PartialEq + fmt::Debug>() {
    for word in T::ALL {
        assert_eq!(Named::read(word.spelling()), Named::Known(*word));
    }
    assert_eq!(Named::<T>::read("new").known(), None);
    assert_eq!(Named::<T>::read("new").as_str(), "new");
}

#[test]
fn keywords_round_trip() {
    assert_round_trips::<Ack>();
    assert_round_trips::<Class>();
    assert_round_trips::<Reached>();
    assert_round_trips::<TrimmedBy>();
    assert_round_trips::<AnswerKind>();
    assert_round_trips::<Outcome>();
    assert_round_trips::<Advice>();
    assert_round_trips::<Code>();
}
