//! Folds the lists and changes of a `$members` topic into who is here (C28). A value. What it reports is the difference to
//! what was known, so a list after a gap or from a new leader makes nobody leave and join.

use std::collections::BTreeMap;

use fanfare_core::presence::Counts;
use fanfare_protocol::presence::ReceivedMembers;

use super::member::Member;

/// Who came, has other data, or went. All lists are empty if only a count, a flag or the sample has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    pub joined: Vec<Member>,
    pub updated: Vec<Member>,
    /// With the data that they had last.
    pub left: Vec<Member>,
    /// Members have appeared or disappeared of whom nobody can say that they came or went: the list is or was a sample,
    /// or it has been settling since you began. Draw it anew.
    pub anew: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Roster {
    pub(super) here: BTreeMap<String, Member>,
    /// The last ones known.
    pub(super) counts: Option<Counts>,
    pub(super) settling: bool,
    pub(super) partial: bool,
    /// `here` goes back to a whole list: who appears has come, and who disappears has gone.
    exact: bool,
}

impl Roster {
    /// Takes a list or a change. `None`: it says nothing new.
    pub(super) fn fold(&mut self, is_list: bool, said: ReceivedMembers) -> Option<Change> {
        let before = (self.counts, self.settling, self.partial);
        self.settling = said.list.counts.is_none();
        self.counts = said.list.counts.or(self.counts);
        // What only adds to a sample leaves a sample.
        self.partial = said.list.partial || (self.settling && self.partial);
        let replaces = is_list && !self.settling;

        let named = [said.list.members, said.joined, said.updated];
        let named = named.into_iter().flatten().map(Member::of);
        let named: BTreeMap<_, _> = named.map(|one| (one.id.clone(), one)).collect();
        let mut change = Change::default();
        if replaces {
            let gone = self.here.extract_if(.., |id, _| !named.contains_key(id));
            change.left.extend(gone.map(|(_, member)| member));
        }
        let gone = said.left.iter().map(|id| self.here.remove(id.as_str()));
        change.left.extend(gone.flatten());
        for (id, member) in named {
            match self.here.insert(id, member.clone()) {
                None => change.joined.push(member),
                Some(known) if known != member => change.updated.push(member),
                Some(_) => {}
            }
        }

        // A member also drops out of a sample when another one takes its place.
        self.exact &= !self.partial;
        if !self.exact {
            change.anew = !change.joined.is_empty() || !change.left.is_empty();
            (change.joined, change.left) = (Vec::new(), Vec::new());
        }
        self.exact |= replaces && !self.partial;
        let is_news =
            change != Change::default() || before != (self.counts, self.settling, self.partial);
        is_news.then_some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a message changes, as `+joined ~updated -left`.
    fn fold(roster: &mut Roster, json: &str) -> Option<String> {
        let said = ReceivedMembers::read(json.as_bytes()).unwrap();
        let change = roster.fold(json.contains("\"members\""), said)?;
        let lists = [
            ('+', change.joined),
            ('~', change.updated),
            ('-', change.left),
        ];
        let mut words = Vec::new();
        for (sign, members) in lists {
            words.extend(members.iter().map(|one| format!("{sign}{}", one.id)));
        }
        words.extend(change.anew.then(|| "anew".to_owned()));
        Some(words.join(" "))
    }

    fn here(roster: &Roster) -> Vec<&str> {
        roster.here.keys().map(String::as_str).collect()
    }

    const BOTH: &str = r#"{"count":2,"guests":0,"members":[{"id":"anna","data":1},{"id":"ben"}]}"#;

    fn of_anna_and_ben() -> Roster {
        let mut roster = Roster::default();
        assert_eq!(fold(&mut roster, BOTH).unwrap(), "anew");
        roster
    }

    #[test]
    fn a_change_says_who_came_and_went_and_a_list_that_repeats_it_says_nothing() {
        let mut roster = of_anna_and_ben();
        assert_eq!(fold(&mut roster, BOTH), None);
        let change = r#"{"count":2,"guests":0,"joined":[{"id":"cem"}],"updated":[{"id":"anna","data":2}],"left":["ben"]}"#;
        assert_eq!(fold(&mut roster, change).unwrap(), "+cem ~anna -ben");
        assert_eq!(roster.here["anna"].json::<u8>(), Ok(2));
        assert_eq!(roster.here["cem"].json::<Option<u8>>(), Ok(None));
        assert_eq!(fold(&mut roster, r#"{"count":3,"guests":1}"#).unwrap(), "");
        assert_eq!(roster.counts.map(|counts| counts.guests), Some(1));
    }

    #[test]
    fn a_list_after_a_gap_is_compared_with_what_was_known() {
        let mut roster = of_anna_and_ben();
        let list = r#"{"count":2,"guests":0,"members":[{"id":"cem"},{"id":"anna","data":2}]}"#;
        assert_eq!(fold(&mut roster, list).unwrap(), "+cem ~anna -ben");
    }

    #[test]
    fn settling_only_adds_and_its_end_tells_who_has_not_come_back() {
        let mut roster = of_anna_and_ben();
        let empty = r#"{"settling":true,"members":[]}"#;
        assert_eq!(fold(&mut roster, empty).unwrap(), "");
        assert_eq!(roster.counts.map(|counts| counts.count), Some(2));
        let back = r#"{"settling":true,"updated":[{"id":"anna","data":1}]}"#;
        assert_eq!(fold(&mut roster, back), None);
        let new = r#"{"settling":true,"updated":[{"id":"cem"}]}"#;
        assert_eq!(fold(&mut roster, new).unwrap(), "+cem");
        assert_eq!(here(&roster), ["anna", "ben", "cem"]);
        let whole = r#"{"count":2,"guests":0,"members":[{"id":"anna","data":1},{"id":"cem"}]}"#;
        assert_eq!(fold(&mut roster, whole).unwrap(), "-ben");
        assert!(!roster.settling);
    }

    #[test]
    fn who_begins_while_it_settles_is_not_told_that_those_join_who_come_back() {
        let mut roster = Roster::default();
        fold(&mut roster, r#"{"settling":true,"members":[]}"#);
        let back = r#"{"settling":true,"updated":[{"id":"anna","data":1}]}"#;
        assert_eq!(fold(&mut roster, back).unwrap(), "anew");
        assert_eq!(fold(&mut roster, BOTH).unwrap(), "anew");
        let left = r#"{"count":1,"guests":0,"left":["ben"]}"#;
        assert_eq!(fold(&mut roster, left).unwrap(), "-ben");
    }

    #[test]
    fn nobody_joins_or_leaves_by_being_in_a_sample_or_not() {
        let mut roster = of_anna_and_ben();
        let sample = r#"{"count":1001,"guests":0,"partial":true,"members":[{"id":"ben"}]}"#;
        assert_eq!(fold(&mut roster, sample).unwrap(), "anew");
        let other =
            r#"{"count":1002,"guests":0,"partial":true,"joined":[{"id":"cem"}],"left":["ben"]}"#;
        assert_eq!(fold(&mut roster, other).unwrap(), "anew");
        assert_eq!((here(&roster), roster.partial), (vec!["cem"], true));
        fold(&mut roster, r#"{"settling":true,"members":[{"id":"ben"}]}"#);
        assert!(roster.partial);
        assert_eq!(fold(&mut roster, BOTH).unwrap(), "anew");
        let joined = r#"{"count":3,"guests":0,"joined":[{"id":"cem"}]}"#;
        assert_eq!(fold(&mut roster, joined).unwrap(), "+cem");
    }
}
