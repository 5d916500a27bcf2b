//! Problems that an operator should look at and that no metric describes, keyed by subject.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// Maximum number of remarks. It is far more than a cluster has nodes.
const MAX_REMARKS: usize = 1_024;
/// How long a remark about a trim stays after the last one.
pub(crate) const TRIM_REMARK_TIME: Duration = Duration::from_secs(3_600);

/// The current remarks of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remarks(Arc<Mutex<BTreeMap<String, String>>>);

impl Remarks {
    /// Sets the remark on a subject, or clears it if `remark` is `None`. Returns true if that
    /// changed anything.
    pub(crate) fn set(&self, subject: &str, remark: Option<String>) -> bool {
        let mut all = self.0.lock();
        match remark {
            Some(remark) if all.get(subject) == Some(&remark) => false,
            Some(remark) if all.contains_key(subject) || all.len() < MAX_REMARKS => {
                all.insert(subject.to_owned(), remark);
                true
            }
            Some(_) => false,
            None => all.remove(subject).is_some(),
        }
    }

    /// Replaces the remarks whose subjects begin with `prefix`, which `remarks` leaves out.
    /// Returns those on subjects that had none.
    pub(crate) fn replace_all(
        &self,
        prefix: &str,
        remarks: BTreeMap<String, String>,
    ) -> Vec<String> {
        let mut all = self.0.lock();
        let (old, others): (BTreeMap<_, _>, _) = std::mem::take(&mut *all)
            .into_iter()
            .partition(|(subject, _)| subject.starts_with(prefix));
        *all = others;
        let (room, mut added) = (MAX_REMARKS.saturating_sub(all.len()), Vec::new());
        for (subject, remark) in remarks.into_iter().take(room) {
            let subject = format!("{prefix}{subject}");
            if !old.contains_key(&subject) {
                added.push(remark.clone());
            }
            all.insert(subject, remark);
        }
        added
    }

    /// Returns the remarks whose subject satisfies `is_relevant`.
    pub(crate) fn get(&self, is_relevant: impl Fn(&str) -> bool) -> Vec<String> {
        let all = self.0.lock();
        let all = all.iter().filter(|(subject, _)| is_relevant(subject));
        all.map(|(_, remark)| remark.clone()).collect()
    }
}

#[test]
fn a_remark_is_reported_once_and_can_be_cleared() {
    let remarks = Remarks::default();
    let remark = |what: &str| Some(what.to_owned());
    assert!(remarks.set("n2", remark("it is old")));
    assert!(!remarks.set("n2", remark("it is old")));
    assert!(remarks.set("n2", remark("it is bad")));
    assert_eq!(remarks.get(|subject| subject == "n2"), ["it is bad"]);
    assert!(remarks.get(|_| false).is_empty());
    assert!(remarks.set("n2", None));
    assert!(!remarks.set("n2", None) && remarks.get(|_| true).is_empty());
}
