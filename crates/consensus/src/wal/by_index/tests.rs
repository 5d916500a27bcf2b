use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Insert(u64),
    Append(u64),
    Cut(u64),
    Purge(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let at = 0..2_000_u64;
    prop_oneof![
        1 => at.clone().prop_map(Step::Insert),
        6 => (1..400_u64).prop_map(Step::Append),
        1 => at.clone().prop_map(Step::Cut),
        1 => at.prop_map(Step::Purge),
    ]
}

proptest! {
    #[test]
    fn behaves_like_a_map(steps in prop::collection::vec(step(), 1..40), from in 0..2_500_u64, to in 0..2_500_u64) {
        let mut map = ByIndex::default();
        let mut plain = BTreeMap::new();
        let mut value = 0;
        let mut next = || { value += 1; value };
        for step in steps {
            let (mut gone, mut wanted) = (Vec::new(), Vec::new());
            match step {
                Step::Insert(at) => {
                    let new = next();
                    gone.extend(map.insert(at, new));
                    wanted.extend(plain.insert(at, new));
                }
                Step::Append(count) => {
                    let first = plain.last_key_value().map_or(7, |(at, _)| at + 1);
                    for at in first..first + count {
                        let new = next();
                        gone.extend(map.insert(at, new));
                        wanted.extend(plain.insert(at, new));
                    }
                }
                Step::Cut(from) => {
                    map.cut(from, |old| gone.push(old));
                    wanted.extend(plain.split_off(&from).into_values());
                }
                Step::Purge(upto) => {
                    map.purge(upto, |old| gone.push(old));
                    let kept = plain.split_off(&(upto + 1));
                    wanted.extend(std::mem::replace(&mut plain, kept).into_values());
                }
            }
            prop_assert_eq!(gone, wanted);
            let room: usize = map.rows.values().map(VecDeque::capacity).sum();
            prop_assert_eq!(map.room, room);
            prop_assert!(map.rows.values().all(|row| !row.is_empty()));
        }
        let all = |found: Option<(u64, &i32)>| found.map(|(at, value)| (at, *value));
        let plainly = |found: Option<(&u64, &i32)>| found.map(|(at, value)| (*at, *value));
        prop_assert_eq!(all(map.first()), plainly(plain.first_key_value()));
        prop_assert_eq!(all(map.last()), plainly(plain.last_key_value()));
        prop_assert!(map.iter().eq(plain.iter().map(|(at, value)| (*at, value))));
        prop_assert_eq!(map.get(from), plain.get(&from));
        prop_assert_eq!(map.get_mut(to).copied(), plain.get(&to).copied());
        let some = plain.range(from..to.max(from)).map(|(at, value)| (*at, value));
        prop_assert!(map.range(from, to).eq(some.clone()));
        prop_assert!(map.range(from, to).rev().eq(some.rev()));
    }
}

#[test]
fn consecutive_indexes_use_little_more_memory_than_their_values() {
    let mut map = ByIndex::default();
    for index in 0..100_000_u64 {
        map.insert(index, [index; 3]);
    }
    assert!(map.memory() <= 100_000 * 25, "{} bytes", map.memory());
    map.purge(99_990, drop);
    assert!(map.memory() <= 256 * 24 + HEAD, "{} bytes", map.memory());
}
