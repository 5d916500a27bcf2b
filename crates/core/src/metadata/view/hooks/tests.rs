use super::*;
use crate::hook::{Rotation, Stamp};
use crate::level::{ACCESS_RECORDS, OUTBOUND};
use crate::secret::Secret;
use crate::testing::{cluster, cluster_at, done, hook, refused};
use crate::view::Command;

fn create(hook: Hook) -> Command {
    let hook = Box::new(hook);
    Command::CreateHook { hook }
}

#[test]
fn a_hook_that_is_created_again_has_a_new_id() {
    let (mut view, orders) = (cluster(1, 4), create(hook("orders", &["orders.>"], &[])));
    let id = HookId(done(&mut view, &orders));
    assert_eq!(done(&mut view, &orders), id.0, "repeated");
    let other = create(hook("orders", &["other"], &[]));
    assert_eq!(refused(&mut view, &other), Refusal::HookExists);
    let delete = Command::DeleteHook { id };
    assert_eq!(done(&mut view, &delete), view.hooks.version);
    done(&mut view, &orders);
    assert_eq!(refused(&mut view, &delete), Refusal::NoSuchHook);
    let too_early = refused(&mut cluster_at(9, 1, 4), &orders);
    assert!(matches!(too_early, Refusal::LevelBelow { needs: 10, .. }));
}

#[test]
fn the_old_secret_signs_for_a_day_even_if_the_rotation_is_repeated() {
    let (mut view, first) = (cluster(1, 4), hook("orders", &[">"], &[]));
    let id = HookId(done(&mut view, &create(first.clone())));
    let secret = Secret([9; 32]);
    let change = HookChange {
        rotate: Some(Rotation { secret, wall_ms: 1 }),
        ..HookChange::default()
    };
    let rotate = Command::ChangeHook { id, change };
    assert_eq!(done(&mut view, &rotate), done(&mut view, &rotate));
    let rotated = &view.hooks.rows[&id];
    assert!(rotated.secrets(86_400_000).eq([&secret, &first.secret]));
    assert!(rotated.secrets(86_400_001).eq([&secret]));
    assert_eq!(view.hooks.version, id.0, "shards need no entry");
}

#[test]
fn internal_hooks_have_their_own_limit() {
    let mut view = cluster(1, 4);
    let numbered = |n: usize| create(hook(&n.to_string(), &[">"], &[]));
    for n in 0..Hooks::MAX {
        done(&mut view, &numbered(n));
    }
    assert_eq!(refused(&mut view, &numbered(99)), Refusal::HooksFull);
    let pusher = Hook::pusher("7", vec!["pusher.7.>".parse().unwrap()]);
    done(&mut view, &create(pusher));
}

#[test]
fn settings_out_of_range_are_refused() {
    let mistakes: [fn(&mut Hook); 8] = [
        |hook| hook.name = "$pusher.7".to_owned(),
        |hook| hook.url = "ftp://127.0.0.1/".to_owned(),
        |hook| hook.url = "http://anna@127.0.0.1/".to_owned(),
        |hook| hook.url = "http:///path".to_owned(),
        |hook| hook.filter.topics.clear(),
        |hook| hook.filter.topics = vec!["$events.>".parse().unwrap()],
        |hook| hook.batch = 0,
        |hook| hook.parallel = 257,
    ];
    for mistake in mistakes {
        let mut bad = hook("orders", &[">"], &[]);
        mistake(&mut bad);
        assert_eq!(refused(&mut cluster(1, 4), &create(bad)), Refusal::BadHook);
    }
}

#[test]
fn the_deployed_secret_still_signs_after_many_rotations() {
    for (level, kept) in [(OUTBOUND, &[9, 8][..]), (ACCESS_RECORDS, &[9, 8, 7, 6, 1])] {
        let (mut view, mut first) = (cluster_at(level, 1, 4), hook("orders", &[">"], &[]));
        first.secret = Secret([1; 32]);
        let id = HookId(done(&mut view, &create(first)));
        let mut rotate = |byte, wall_ms| {
            let secret = Secret([byte; 32]);
            let change = HookChange {
                rotate: Some(Rotation { secret, wall_ms }),
                ..HookChange::default()
            };
            done(&mut view, &Command::ChangeHook { id, change });
            Vec::from_iter(view.hooks.rows[&id].secrets(wall_ms).map(|one| one.0[0]))
        };
        for byte in 2..9 {
            rotate(byte, 0);
        }
        assert_eq!(rotate(9, 0), kept);
        assert_eq!(rotate(10, 86_400_000), [10, 9]);
    }
}

#[test]
fn a_late_pause_after_a_410_does_not_undo_a_resume() {
    let mut view = cluster_at(ACCESS_RECORDS, 1, 4);
    let id = HookId(done(&mut view, &create(hook("orders", &[">"], &[]))));
    let mut set_paused = |paused, if_revision| {
        let change = HookChange {
            paused: Some(paused),
            if_revision,
            ..HookChange::default()
        };
        done(&mut view, &Command::ChangeHook { id, change });
        view.hooks.rows[&id].paused
    };
    assert!(set_paused(true, Some(0)));
    assert!(!set_paused(false, None));
    assert!(!set_paused(true, Some(0)), "from a node that was frozen");
    assert!(set_paused(true, Some(2)));
}

#[test]
fn a_hook_remembers_who_last_changed_its_url() {
    let mut view = cluster_at(ACCESS_RECORDS, 1, 4);
    let id = HookId(done(&mut view, &create(hook("orders", &[">"], &[]))));
    for (by, batch) in [("mallory", 2), ("anna", 3)] {
        let by = by.to_owned();
        let change = HookChange {
            url: Some("http://127.0.0.1:2/".to_owned()),
            batch: Some(batch),
            stamp: Some(Stamp { wall_ms: 7, by }),
            ..HookChange::default()
        };
        done(&mut view, &Command::ChangeHook { id, change });
    }
    assert_eq!(view.hooks.rows[&id].changed.as_ref().unwrap().by, "mallory");
}
