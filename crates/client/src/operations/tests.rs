use futures_util::FutureExt as _;

use super::*;

#[test]
fn a_waiter_waits_only_for_earlier_operations() {
    let operations = Arc::<Operations>::default();
    let (first, second) = (operations.begin(), operations.begin());
    let mut waiting = std::pin::pin!(operations.wait_for_earlier());
    assert!(waiting.as_mut().now_or_never().is_none());
    let later = operations.begin();
    drop(first);
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(second);
    assert!(waiting.as_mut().now_or_never().is_some());
    assert_eq!(operations.len(), 1);
    drop(later);
    assert!(operations.wait_for_earlier().now_or_never().is_some());
}
