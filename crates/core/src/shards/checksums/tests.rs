use super::*;

fn ids(all: &[u64]) -> BTreeSet<ReplicaId> {
    all.iter().copied().map(ReplicaId).collect()
}

/// Compares replicas 1, 2, …, given their (index, checksum) pairs. Replicas 1 to 3 are voters.
fn verdict(reported: &[&[(u64, u128)]]) -> Verdict {
    let marks = |marks: &&[(u64, u128)]| {
        let mark = |(index, chain): &(u64, u128)| Mark {
            index: *index,
            chain: *chain,
        };
        marks.iter().map(mark).collect()
    };
    let reported = (1..).map(ReplicaId).zip(reported.iter().map(marks));
    assess(&reported.collect(), &ids(&[1, 2, 3]))
}

#[test]
fn a_replica_with_another_code_hash_is_recognized() {
    let mut reports = Reports::default();
    for (replica, rules) in [(1, RULES), (2, 0), (3, RULES + 1)] {
        reports.add(ReplicaId(replica), rules, StateChecksums::default());
    }
    assert_ne!(RULES, 0);
    assert_eq!(reports.others, ids(&[2, 3]));
}

#[test]
fn a_replica_that_differs_from_the_majority_is_reported_even_if_it_leads() {
    let odd = |replica| Verdict::Minority(ids(&[replica]));
    assert_eq!(verdict(&[&[(9, 7)], &[(9, 7)], &[(9, 8)]]), odd(3));
    assert_eq!(verdict(&[&[(9, 8)], &[(9, 7)], &[(9, 7)]]), odd(1));
    let learner = [[(9, 7)], [(9, 7)], [(9, 7)], [(9, 8)]];
    let learner: Vec<&[_]> = learner.iter().map(|marks| &marks[..]).collect();
    assert_eq!(verdict(&learner), odd(4));
}

#[test]
fn replicas_without_a_common_index_are_not_compared() {
    assert_eq!(verdict(&[&[(9, 7)], &[(8, 6)], &[]]), Verdict::NoDifference);
    // One replica lags, and shares only an older index.
    let result = verdict(&[&[(4, 1), (9, 7)], &[(4, 1), (8, 6)], &[(4, 2)]]);
    assert_eq!(result, Verdict::Minority(ids(&[3])));
}

#[test]
fn agreement_at_a_later_index_implies_earlier_agreement() {
    // The leader, replica 1, has more checksums. The others reported at different times.
    let leader = [(4, 1), (6, 2), (9, 7)];
    let result = verdict(&[&leader, &[(6, 3)], &[(9, 7)]]);
    assert_eq!(result, Verdict::Minority(ids(&[2])));
    // Replicas that agreed earlier may differ now.
    let result = verdict(&[&leader, &[(6, 3)], &[(4, 1)]]);
    assert_eq!(result, Verdict::Split(ids(&[1, 2])));
}

#[test]
fn without_an_agreeing_majority_the_verdict_is_split() {
    let split = Verdict::Split(ids(&[1, 2]));
    assert_eq!(verdict(&[&[(9, 7)], &[(9, 8)], &[]]), split);
    let all = Verdict::Split(ids(&[1, 2, 3]));
    assert_eq!(verdict(&[&[(9, 7)], &[(9, 8)], &[(9, 9)]]), all);
    // A learner differs from the only voter that has reported.
    let result = verdict(&[&[(9, 7)], &[], &[], &[(9, 8)]]);
    assert_eq!(result, Verdict::Minority(ids(&[4])));
    // A learner that agrees with one of two voters does not make a majority.
    let result = verdict(&[&[(9, 7)], &[(9, 8)], &[], &[(9, 7)]]);
    assert_eq!(result, Verdict::Split(ids(&[1, 2, 4])));
}
