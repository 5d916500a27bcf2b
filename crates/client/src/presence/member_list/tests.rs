use super::*;

/// Applies a message, and returns the change as `+joined ~updated -left`.
fn fold(known: &mut MemberList, json: &str) -> Option<String> {
    let received = ReceivedMembers::read(json.as_bytes()).unwrap();
    let change = known.fold(json.contains("\"members\""), received)?;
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

fn here(known: &MemberList) -> Vec<&str> {
    known.here.keys().map(String::as_str).collect()
}

const BOTH: &str = r#"{"count":2,"guests":0,"members":[{"id":"anna","data":1},{"id":"ben"}]}"#;

fn of_anna_and_ben() -> MemberList {
    let mut known = MemberList::default();
    assert_eq!(fold(&mut known, BOTH).unwrap(), "anew");
    known
}

#[test]
fn a_change_is_reported_and_an_unchanged_list_is_not() {
    let mut known = of_anna_and_ben();
    assert_eq!(fold(&mut known, BOTH), None);
    let change = r#"{"count":2,"guests":0,"joined":[{"id":"cem"}],"updated":[{"id":"anna","data":2}],"left":["ben"]}"#;
    assert_eq!(fold(&mut known, change).unwrap(), "+cem ~anna -ben");
    assert_eq!(known.here["anna"].json::<u8>(), Ok(2));
    assert_eq!(known.here["cem"].json::<Option<u8>>(), Ok(None));
    assert_eq!(fold(&mut known, r#"{"count":3,"guests":1}"#).unwrap(), "");
    assert_eq!(known.counts.map(|counts| counts.guests), Some(1));
}

#[test]
fn a_list_after_a_gap_is_compared_with_what_was_known() {
    let mut known = of_anna_and_ben();
    let list = r#"{"count":2,"guests":0,"members":[{"id":"cem"},{"id":"anna","data":2}]}"#;
    assert_eq!(fold(&mut known, list).unwrap(), "+cem ~anna -ben");
}

#[test]
fn leaves_are_reported_only_when_settling_ends() {
    let mut known = of_anna_and_ben();
    let empty = r#"{"settling":true,"members":[]}"#;
    assert_eq!(fold(&mut known, empty).unwrap(), "");
    assert_eq!(known.counts.map(|counts| counts.count), Some(2));
    let back = r#"{"settling":true,"updated":[{"id":"anna","data":1}]}"#;
    assert_eq!(fold(&mut known, back), None);
    let new = r#"{"settling":true,"updated":[{"id":"cem"}]}"#;
    assert_eq!(fold(&mut known, new).unwrap(), "+cem");
    assert_eq!(here(&known), ["anna", "ben", "cem"]);
    let whole = r#"{"count":2,"guests":0,"members":[{"id":"anna","data":1},{"id":"cem"}]}"#;
    assert_eq!(fold(&mut known, whole).unwrap(), "-ben");
    assert!(!known.settling);
}

#[test]
fn returning_members_are_not_joins_for_a_list_that_starts_while_settling() {
    let mut known = MemberList::default();
    fold(&mut known, r#"{"settling":true,"members":[]}"#);
    let back = r#"{"settling":true,"updated":[{"id":"anna","data":1}]}"#;
    assert_eq!(fold(&mut known, back).unwrap(), "anew");
    assert_eq!(fold(&mut known, BOTH).unwrap(), "anew");
    let left = r#"{"count":1,"guests":0,"left":["ben"]}"#;
    assert_eq!(fold(&mut known, left).unwrap(), "-ben");
}

#[test]
fn changes_of_a_sample_are_not_joins_or_leaves() {
    let mut known = of_anna_and_ben();
    let sample = r#"{"count":1001,"guests":0,"partial":true,"members":[{"id":"ben"}]}"#;
    assert_eq!(fold(&mut known, sample).unwrap(), "anew");
    let other =
        r#"{"count":1002,"guests":0,"partial":true,"joined":[{"id":"cem"}],"left":["ben"]}"#;
    assert_eq!(fold(&mut known, other).unwrap(), "anew");
    assert_eq!((here(&known), known.partial), (vec!["cem"], true));
    fold(&mut known, r#"{"settling":true,"members":[{"id":"ben"}]}"#);
    assert!(known.partial);
    assert_eq!(fold(&mut known, BOTH).unwrap(), "anew");
    let joined = r#"{"count":3,"guests":0,"joined":[{"id":"cem"}]}"#;
    assert_eq!(fold(&mut known, joined).unwrap(), "+cem");
}
