use super::*;

const SHARE: u64 = 3_200;
const SLACK: u64 = 100;
const OVER: u64 = 4_000;
const SECOND: Duration = Duration::from_secs(1);
const TRIM: Plan = Plan::Trim(Vec::new());
const RECORD: Next = Next::RecordCount {
    is_full: false,
    kept: SHARE,
};

fn finding(plan: Plan) -> Count {
    Count {
        plan,
        capacity: SHARE,
        is_outdated: false,
        has_damage: false,
    }
}

fn outdated(plan: Plan) -> Count {
    Count {
        is_outdated: true,
        ..finding(plan)
    }
}

struct Replica {
    schedule: Schedule,
    round: Round,
    status: Status,
    needs: Needs,
}

impl Replica {
    fn follower(bytes: u64) -> Self {
        let mut schedule = Schedule::default();
        schedule.update_share(1, || SHARE);
        Self {
            schedule,
            round: Round::new(Duration::ZERO, SHARE, Needs::default()),
            status: Status {
                bytes,
                ..Status::default()
            },
            needs: Needs::default(),
        }
    }

    fn leader(bytes: u64) -> Self {
        let mut replica = Self::follower(bytes);
        replica.status.leads = true;
        replica
    }

    /// Returns a follower whose count has taken one second, and has led to nothing.
    fn paused() -> Self {
        let mut replica = Self::follower(OVER);
        replica.count(finding(TRIM));
        replica.expect(&[Next::Done]);
        replica
    }

    fn begin(&mut self) -> Next {
        self.round = Round::new(self.status.now, self.schedule.share, self.needs);
        self.round.next(&mut self.schedule, self.status)
    }

    #[track_caller]
    fn expect(&mut self, steps: &[Next]) {
        for step in steps {
            assert_eq!(&self.round.next(&mut self.schedule, self.status), step);
        }
    }

    /// Begins a round in which reclaiming frees nothing, and the count takes one second.
    #[track_caller]
    fn count(&mut self, count: Count) {
        assert_eq!(self.begin(), Next::Reclaim);
        self.expect(&[Next::Count]);
        self.status.now += SECOND;
        self.round.on_count(count);
    }

    #[track_caller]
    fn discard_two_counts(&mut self) {
        for _ in 0..2 {
            self.count(outdated(TRIM));
            self.expect(&[Next::Done]);
        }
    }
}

#[test]
fn files_within_the_share_are_not_read() {
    let mut leader = Replica::leader(SHARE);
    assert_eq!(leader.begin(), Next::ClearFull);
    leader.expect(&[Next::Done, Next::Done]);
}

#[test]
fn nothing_is_counted_if_reclaiming_frees_enough() {
    let mut leader = Replica::leader(OVER);
    assert_eq!(leader.begin(), Next::Reclaim);
    leader.status.bytes = SHARE;
    leader.expect(&[Next::ClearFull, Next::Done]);
}

#[test]
fn protected_bytes_are_counted_on_request_even_within_the_share() {
    let mut leader = Replica::leader(SHARE / 2);
    leader.needs.wants_count = true;
    assert_eq!(leader.begin(), Next::Reclaim);
    leader.expect(&[Next::ClearFull, Next::Count]);
}

#[test]
fn a_leader_trims_after_a_count_then_frees_the_space_and_pauses() {
    let mut leader = Replica::leader(SHARE + 1);
    leader.count(finding(TRIM));
    leader.expect(&[RECORD, Next::Trim(Vec::new()), Next::Reclaim]);
    leader.status.bytes = SHARE / 8 * 7;
    leader.expect(&[Next::Done]);
    leader.status.bytes = SHARE + SLACK;
    assert_eq!(leader.begin(), Next::Done);
}

#[test]
fn a_trim_that_frees_too_little_ends_an_earlier_pause() {
    let mut leader = Replica::paused();
    leader.status.leads = true;
    leader.needs.is_urgent = true;
    leader.count(finding(TRIM));
    leader.expect(&[RECORD, Next::Trim(Vec::new()), Next::Reclaim, Next::Done]);
    leader.needs.is_urgent = false;
    assert_eq!(leader.begin(), Next::Reclaim);
}

#[test]
fn a_follower_counts_only_beyond_the_slack_and_rewrites_its_own_files() {
    let mut follower = Replica::follower(SHARE + SLACK);
    assert_eq!(follower.begin(), Next::Reclaim);
    follower.expect(&[Next::Done]);
    assert_eq!(follower.begin(), Next::Done);
    follower.status.now += MIN_PAUSE;
    follower.status.bytes += 1;
    follower.count(finding(Plan::Rewrite(vec![2])));
    follower.expect(&[Next::Rewrite(vec![2]), Next::Done]);
    assert_eq!(follower.begin(), Next::Done);
}

#[test]
fn a_replica_that_began_its_count_as_a_follower_does_not_trim() {
    let mut replica = Replica::follower(OVER);
    replica.count(finding(TRIM));
    replica.status.leads = true;
    replica.expect(&[Next::Done]);
}

#[test]
fn a_held_cluster_does_not_trim() {
    let mut leader = Replica::leader(OVER);
    leader.count(finding(TRIM));
    leader.status.is_held = true;
    leader.expect(&[RECORD, Next::Done]);
    assert_eq!(leader.begin(), Next::Done);
}

#[test]
fn a_full_shard_keeps_its_size_and_a_damaged_one_any_size() {
    for (has_damage, kept) in [(false, OVER), (true, u64::MAX)] {
        let mut leader = Replica::leader(OVER);
        leader.count(Count {
            has_damage,
            ..finding(Plan::Full)
        });
        leader.expect(&[
            Next::RecordCount {
                is_full: true,
                kept,
            },
            Next::Done,
        ]);
    }
}

#[test]
fn a_count_for_another_share_is_discarded() {
    let mut leader = Replica::leader(OVER);
    leader.count(finding(TRIM));
    leader.schedule.update_share(2, || OVER);
    leader.expect(&[Next::Done]);
}

#[test]
fn steady_deletions_delay_each_trim_by_only_two_counts() {
    let mut leader = Replica::leader(OVER);
    for _ in 0..2 {
        leader.discard_two_counts();
        leader.count(outdated(TRIM));
        leader.expect(&[RECORD, Next::Trim(Vec::new())]);
    }
}

#[test]
fn discarded_counts_are_forgotten_once_the_files_fit() {
    let mut leader = Replica::leader(OVER);
    leader.discard_two_counts();
    leader.status.bytes = SHARE;
    assert_eq!(leader.begin(), Next::ClearFull);
    leader.status.bytes = OVER;
    leader.discard_two_counts();
}

#[test]
fn an_outdated_count_is_good_enough_for_a_rewrite() {
    let mut leader = Replica::leader(OVER);
    leader.count(outdated(Plan::Rewrite(vec![0])));
    leader.expect(&[RECORD, Next::Rewrite(vec![0])]);
}

#[test]
fn a_follower_pauses_after_an_outdated_count_because_it_does_not_trim() {
    let mut follower = Replica::follower(OVER);
    follower.count(outdated(TRIM));
    follower.expect(&[Next::Done]);
    assert_eq!(follower.begin(), Next::Done);
}

#[test]
fn a_count_of_one_second_is_followed_by_a_pause_of_twelve() {
    let mut replica = Replica::paused();
    replica.status.now += 11 * SECOND;
    assert_eq!(replica.begin(), Next::Done);
    replica.status.now += SECOND;
    assert_eq!(replica.begin(), Next::Reclaim);
}

#[test]
fn growth_beyond_the_slack_ends_a_pause() {
    let mut replica = Replica::paused();
    replica.status.bytes += SLACK;
    assert_eq!(replica.begin(), Next::Done);
    replica.status.bytes += 1;
    assert_eq!(replica.begin(), Next::Reclaim);
}

#[test]
fn a_new_view_ends_a_pause_only_if_it_changes_the_share() {
    let mut replica = Replica::paused();
    assert_eq!(replica.schedule.update_share(1, || 0), SHARE);
    replica.schedule.update_share(2, || SHARE);
    assert_eq!(replica.begin(), Next::Done);
    replica.schedule.update_share(3, || SHARE - 1);
    assert_eq!(replica.begin(), Next::Reclaim);
}

#[test]
fn a_floor_whose_proposal_failed_is_reported_once_it_is_applied() {
    let mut schedule = Schedule::default();
    schedule.on_floor_proposed(70, 5);
    let reported = [69, 70, 70].map(|floor| schedule.take_unreported(floor));
    assert_eq!(reported, [0, 5, 0]);
    schedule.on_floor_proposed(80, 5);
    schedule.on_floor_confirmed();
    assert_eq!(schedule.take_unreported(80), 0);
}
