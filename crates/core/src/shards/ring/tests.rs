use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn a_ring_is_a_queue_and_its_clones_stay_as_they_were(
        pushes in prop::collection::vec(prop::option::of(0_u32..100), 0..200),
        freeze in 0_usize..200,
    ) {
        let mut ring = Ring::<u32, 4>::default();
        let mut plain = VecDeque::new();
        let mut frozen = (ring.clone(), plain.clone());
        for (step, push) in pushes.into_iter().enumerate() {
            if step == freeze {
                frozen = (ring.clone(), plain.clone());
            }
            match push {
                Some(item) => {
                    ring.push(item);
                    plain.push_back(item);
                }
                None => prop_assert_eq!(ring.pop(), plain.pop_front()),
            }
            prop_assert_eq!(ring.len(), plain.len());
            prop_assert_eq!(ring.first(), plain.front());
            prop_assert_eq!(ring.last(), plain.back());
            prop_assert!((0..=plain.len()).all(|at| ring.get(at) == plain.get(at)));
            prop_assert!(ring.iter().eq(plain.iter()));
            prop_assert!(ring.iter_from(plain.len() / 2).eq(plain.iter().skip(plain.len() / 2)));
        }
        prop_assert!(frozen.0.iter().eq(frozen.1.iter()));
    }
}
