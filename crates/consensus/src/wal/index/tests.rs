use super::*;

fn entry(term: u64) -> Record {
    Record::entry(term, 5, 1, Bytes::from_static(b"payload"))
}

fn staged(index: &mut Index, mut records: Vec<Record>) -> Vec<Record> {
    index.stage(1, &mut records);
    records
}

#[test]
fn the_ends_of_terms_are_found_in_any_range() {
    let terms = [3, 3, 3, 4, 7, 7, 9];
    let mut index = Index::new(usize::MAX);
    let entries = (10..).zip(terms);
    staged(
        &mut index,
        entries
            .map(|(index, term)| Record::entry(term, index, 1, Bytes::new()))
            .collect(),
    );
    let ends = |from, to| {
        let found = index.ends_of_terms(1, from, to);
        let plain = found.into_iter().map(|at| (at.term.0, at.index));
        plain.collect::<Vec<_>>()
    };
    assert_eq!(ends(10, 16), [(3, 12), (4, 13), (7, 15), (9, 16)]);
    assert_eq!(ends(11, 14), [(3, 12), (4, 13), (7, 14)]);
    assert_eq!(ends(12, 12), [(3, 12)]);
    assert_eq!(ends(17, 20), []);
}

#[test]
fn an_entry_rewritten_while_its_old_record_is_copied_does_not_point_to_the_copy() {
    let (old, copied, new) = (
        Place::new(1, 64, 40),
        Place::new(3, 64, 40),
        Place::new(3, 104, 40),
    );
    let mut index = Index::new(usize::MAX);
    let first = staged(&mut index, vec![entry(1)]);
    index.settle(&[(1, &first[0], old)]);
    let copy = Record {
        copies: Some(old),
        ..entry(1)
    };
    let cut = Record::new(RecordKind::Truncation, 0, 5);
    let later = staged(&mut index, vec![cut, entry(2)]);
    let place = |index: &Index| index.replicas[&1].slots.get(5).unwrap().place();
    index.settle(&[(1, &copy, copied)]);
    assert_eq!(place(&index), None);
    index.settle(&[(1, &later[0], new), (1, &later[1], new)]);
    assert_eq!(place(&index), Some(new));
}

#[test]
fn the_size_of_the_newest_entries_is_known() {
    let mut index = Index::new(usize::MAX);
    let slots = &mut index.replicas.entry(1).or_default().slots;
    for at in 10..5_010 {
        let place = Place {
            segment: 1,
            offset: 0,
            size: 100,
        };
        slots.insert(at, Slot::written(1, place));
    }
    let sizes = [0, 2_010, 5_007, 5_010, 9_000].map(|from| index.bytes_from(1, from));
    assert_eq!(sizes, [500_000, 300_000, 300, 0, 0]);
    assert_eq!(index.bytes_from(2, 0), 0);
}
