use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::testing::topic;

const SHARDS: [ShardId; 2] = [ShardId(0), ShardId(1)];
const ROWS_PER_STEP: usize = 3;

/// The names of the topics in each shard.
type Rows = [BTreeSet<String>; 2];

fn start(pattern: &str, after: Option<&str>, limit: u32) -> Measurement {
    let scope = Scope {
        pattern: pattern.parse().unwrap(),
        after: after.map(topic),
        limit,
        exact: true,
    };
    Measurement::new(scope, &SHARDS)
}

/// Lets a shard respond to at most this many requests. Returns the number that it got.
fn read(measurement: &mut Measurement, rows: &Rows, at: usize, steps: usize) -> usize {
    for done in 0..steps {
        let Some(request) = measurement.next_request(SHARDS[at]) else {
            return done;
        };
        let rest = rows[at].range::<str, _>((Excluded(request.after.as_str()), Unbounded));
        let names = Vec::from_iter(rest.take(ROWS_PER_STEP));
        let one = Usage {
            topics: 1,
            ..Usage::default()
        };
        let tenants = names
            .iter()
            .filter_map(|name| request.pattern.tenant_of(name));
        let step = UsageStep {
            tenants: tenants.map(|tenant| (topic(tenant), one)).collect(),
            next: names.get(ROWS_PER_STEP - 1).map(|name| (*name).clone()),
        };
        measurement.on_step(SHARDS[at], step);
    }
    steps
}

/// Describes a page like `a 1, b 3?, more`, in which `?` marks what is partial.
fn describe(measurement: &Measurement) -> String {
    let page = measurement.finish().unwrap();
    let mark = |partial: bool| if partial { "?" } else { "" };
    let row =
        |row: &MeasuredTenant| format!("{} {}{}", row.name, row.usage.topics, mark(row.partial));
    let mut parts = Vec::from_iter(page.tenants.iter().map(row));
    let end = if page.more { "more" } else { "end" };
    parts.push(format!("{end}{}", mark(page.partial)));
    parts.join(", ")
}

/// Returns rows in which the tenant `b` is too large for a few steps.
fn uneven() -> Rows {
    let large = (0..100).map(|number| format!("b.{number}"));
    let small = ["a.1", "c.1"].map(str::to_owned);
    [large.chain(small).collect(), ["c.2".to_owned()].into()]
}

#[test]
fn a_tenant_that_takes_too_long_is_partial_and_hides_no_other() {
    let page = |after| {
        let mut measurement = start("*.>", after, 10);
        read(&mut measurement, &uneven(), 0, 3);
        read(&mut measurement, &uneven(), 1, 3);
        describe(&measurement)
    };
    assert_eq!(page(None), "a 1, more");
    assert_eq!(page(Some("a")), "b 8?, more?");
    assert_eq!(page(Some("b")), "c 2, end");
}

#[test]
fn a_shard_reads_no_tenant_beyond_the_page() {
    let mut measurement = start("*.>", None, 1);
    assert_eq!(read(&mut measurement, &uneven(), 0, 99), 1);
    assert_eq!(read(&mut measurement, &uneven(), 1, 99), 1);
    assert_eq!(describe(&measurement), "a 1, more");
}

#[test]
fn a_shard_that_does_not_respond_makes_everything_partial_that_it_may_have() {
    let page = |pattern, steps| {
        let mut measurement = start(pattern, None, 10);
        assert_eq!(measurement.finish(), None);
        read(&mut measurement, &uneven(), 0, steps);
        measurement.on_failure(SHARDS[0]);
        read(&mut measurement, &uneven(), 1, 99);
        describe(&measurement)
    };
    assert_eq!(page("*.>", 0), "c 1?, end?");
    assert_eq!(page("*.>", 1), "a 1, b 2?, c 1?, end?");
    assert_eq!(page("a.>", 0), "end?");
}

proptest! {
    #[test]
    fn the_pages_have_every_tenant_once_in_the_order_of_their_names(
        names in vec(("[a-]{1,2}(\\.[a!/-]{1,3}){0,2}", 0..2_usize), 0..60),
        pattern in "(\\*\\.|a\\.\\*\\.|\\*\\.\\*\\.|\\*\\.a-\\.)>",
        limit in 1..5_u32,
    ) {
        let (mut rows, mut expected) = (Rows::default(), BTreeMap::<String, u64>::new());
        let parsed: TenantPattern = pattern.parse().unwrap();
        for (name, at) in names {
            if let Some(tenant) = parsed.tenant_of(&name).filter(|_| !rows[at].contains(&name)) {
                *expected.entry(tenant.to_owned()).or_default() += 1;
            }
            rows[at].insert(name);
        }
        let mut found = Vec::<(String, u64)>::new();
        loop {
            let mut measurement = start(&pattern, found.last().map(|row| row.0.as_str()), limit);
            while read(&mut measurement, &rows, 0, 1) + read(&mut measurement, &rows, 1, 1) > 0 {}
            let page = measurement.finish().unwrap();
            found.extend(page.tenants.iter().map(|row| (row.name.to_string(), row.usage.topics)));
            prop_assert_eq!((page.more, page.partial), (found.len() < expected.len(), false));
            if !page.more {
                break;
            }
        }
        prop_assert_eq!(found, Vec::from_iter(expected));
    }
}
