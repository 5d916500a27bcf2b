use super::*;

#[test]
fn descriptors_are_reserved_for_peers_operators_and_the_disk() {
    let budget = |descriptors| {
        let budget = DescriptorBudget::new(descriptors);
        let all = budget.connections + budget.peers + budget.operators;
        assert!(budget.sessions <= budget.connections);
        assert!(all + 40 <= usize::try_from(descriptors).unwrap());
        (
            budget.sessions,
            budget.connections,
            budget.peers,
            budget.operators,
        )
    };
    assert_eq!(budget(1_048_576), (1_041_408, 1_043_200, 4_096, 256));
    let edges = |descriptors| DescriptorBudget::new(descriptors).edges;
    assert_eq!([131_072, 16_384, 1_024].map(edges), [1_280, 256, 21]);
    assert_eq!(budget(16_384), (12_288, 14_080, 1_024, 256));
    assert_eq!(budget(1_024), (768, 859, 85, 16));
    assert_eq!(budget(256), (128, 166, 42, 8));
}
