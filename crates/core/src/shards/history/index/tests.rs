use super::*;

#[test]
fn an_index_round_trips() {
    for index in [0, 1, 255, 256, (1 << 56) - 1] {
        assert_eq!(Index::new(index).get(), index);
    }
}
