use super::*;

#[test]
fn a_reused_id_names_its_first_retained_update() {
    let (mut index, at) = (Index::default(), |offset| Position::new(7, offset));
    for (offset, id) in [(1, Some("a")), (2, None), (3, Some("a"))] {
        index.push(at(offset), id);
    }
    assert_eq!([index.first("a"), index.first("b")], [Some(at(1)), None]);
    index.forget_through(at(1));
    assert_eq!((index.first("a"), index.end), (Some(at(3)), at(3)));
    index.forget_through(Position::new(8, 0));
    assert_eq!(index.first("a"), None);
}
