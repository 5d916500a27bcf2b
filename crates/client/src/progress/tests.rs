use super::*;
use crate::testing::{gap, message};

fn take(progress: &mut Progress, item: &Received) -> bool {
    let new = progress.is_new(item);
    if new {
        progress.on_processed(&Mark::of(item).unwrap());
    }
    new
}

#[test]
fn a_confirmation_sets_the_position_until_an_item_is_processed() {
    let (mut progress, news) = (Progress::default(), "news".parse().unwrap());
    progress.on_attached(&news, Position::new(7, 41));
    assert_eq!(progress.highest(&news), Some(Position::new(7, 41)));
    assert!(take(&mut progress, &message("news", 7, 42)));
    progress.on_attached(&news, Position::new(7, 40));
    assert_eq!(progress.highest(&news), Some(Position::new(7, 42)));
}

#[test]
fn each_deleted_message_is_reported_once() {
    let mut progress = Progress::default();
    assert!(take(&mut progress, &message("news", 7, 1)));
    let gaps = [
        ("7-0", "7-1"),
        ("7-1", "7-2"),
        ("7-1", "7-2"),
        ("7-2", "7-3"),
    ];
    let taken = gaps.map(|(from, to)| take(&mut progress, &gap("news", "deleted", from, to)));
    assert_eq!(taken, [false, true, false, true]);
}

#[test]
fn a_subscriber_that_was_ahead_resumes_from_the_head() {
    let news: TopicName = "news".parse().unwrap();
    // This is the cursor of 7-42.
    let mut progress = Progress::after("AQHOpqnAjq0BJAcqENr2Tw");
    take(&mut progress, &gap("news", "position_ahead", "7-42", "7-9"));
    take(&mut progress, &message("news", 7, 10));
    // The session ends before the node has sent another cursor.
    progress.on_session(std::slice::from_ref(&news));
    let presented: Cursor = progress.cursor().unwrap().parse().unwrap();
    assert_eq!(presented.get(&news), Some(Position::new(7, 10)));
}

#[test]
fn a_topic_has_a_place_in_the_cursor_as_soon_as_it_is_attached() {
    let [news, chat]: [TopicName; 2] = ["news", "chat.7"].map(|name| name.parse().unwrap());
    let mut progress = Progress::default();
    progress.on_wanted(&news, Since::Earliest);
    progress.on_wanted(&chat, Since::Last(5));
    assert!(progress.is_empty() && !progress.holds(&news));
    assert_eq!(progress.to_string(), "last:5 chat.7\nearliest news\n");

    progress.on_attached(&news, Position::new(7, 41));
    let text = "AQHOpqnAjq0BJAcpA4oFuw\n7-41 news\nlast:5 chat.7\n";
    assert_eq!(progress.to_string(), text, "the cursor of 7-41");
    assert_eq!(text.parse(), Ok(progress.clone()));

    take(&mut progress, &message("news", 7, 42));
    progress.on_attached(&chat, Position::new(7, 3));
    progress.on_session(&[news.clone(), chat.clone()]);
    let both = "AQLAJ6Rr_qIryQcDzqapwI6tASQHKrvFycM";
    assert_eq!(progress.cursor(), Some(both), "what was processed is in it");
    assert!(progress.holds(&news) && progress.holds(&chat));
}

#[test]
fn first_is_kept_as_a_start_and_not_as_a_position() {
    let news = "news".parse().unwrap();
    let mut progress = Progress::default();
    progress.on_wanted(&news, Since::FIRST);
    assert_eq!(progress.to_string(), "first news\n");
    let read: Progress = "first news\n".parse().unwrap();
    assert_eq!((read.highest(&news), read), (None, progress));
}

#[test]
fn a_time_is_saved_until_its_topic_is_attached() {
    let news = "news".parse().unwrap();
    let mut progress = Progress::default();
    let time = std::time::Duration::from_micros(1_772_360_130_123_900);
    progress.on_wanted_time(&news, SystemTime::UNIX_EPOCH + time);
    progress.on_wanted(&news, Since::Earliest);
    let text = "time:2026-03-01T10:15:30.123Z news\n";
    assert_eq!(progress.to_string(), text);
    assert_eq!(text.parse(), Ok(progress.clone()));
    progress.on_attached(&news, Position::new(7, 41));
    assert!(!progress.has_start(&news));
}

#[test]
fn a_topic_that_ended_keeps_its_place() {
    let news = "news".parse().unwrap();
    let mut progress = Progress::after("AQHOpqnAjq0BJAcqENr2Tw");
    progress.on_topic_ended(&news);
    progress.on_cursor("AQAAAAAA".to_owned());
    assert_eq!(progress.highest(&news), Some(Position::new(7, 42)));
}

#[test]
fn saved_progress_and_a_bare_cursor_are_parsed() {
    let mut progress = Progress::after("C42");
    take(&mut progress, &message("news", 7, 43));
    assert_eq!(progress.to_string(), "C42\n7-43 news\n");
    assert_eq!(progress.to_string().parse(), Ok(progress));
    assert_eq!("C42".parse(), Ok(Progress::after("C42")));
    assert_eq!("".parse(), Ok(Progress::default()));
    assert_eq!("C42\r\n\n".parse(), Ok(Progress::after("C42")));
    for second in ["news", "C43", "latest news", "7-4x news"] {
        let text = format!("C42\n{second}");
        assert_eq!(text.parse::<Progress>(), Err(BadProgress(2)), "{second}");
    }
    assert_eq!("not a cursor".parse::<Progress>(), Err(BadProgress(1)));
}
