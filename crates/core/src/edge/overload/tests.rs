use super::*;

const NOISY: &str = "subject noisy on t.noisy.>";

fn idle() -> Report {
    Report {
        target: Duration::from_millis(100),
        ..Report::default()
    }
}

fn report(class: Class, queue: ClassReport) -> Report {
    let at = Class::ALL.iter().position(|one| *one == class).unwrap();
    let mut report = idle();
    report.classes[at] = queue;
    report
}

fn queue(name: &str, count: usize, waiting: usize) -> ClassReport {
    ClassReport {
        delay: Duration::from_millis(250),
        waiting,
        refused: 0,
        largest: Some((name.to_owned(), count)),
        flows: waiting - count + 1,
    }
}

fn flood() -> Report {
    let mut queue = queue(NOISY, 89, 90);
    queue.refused = 7;
    Report {
        bottlenecks: [Bottleneck::OwnCpu].into(),
        ..report(Class::Publish, queue)
    }
}

fn remark_after(reports: Vec<Report>) -> Option<String> {
    let mut overload = Overload::default();
    for report in reports {
        overload.observe(report);
    }
    overload.remark(|node| format!("n{}", node.0))
}

/// Floods in each second that has a `#`, and marks the seconds with a remark in the same way.
fn timeline(load: &str) -> String {
    let mut overload = Overload::default();
    let step = |second| {
        overload.observe(if second == '#' { flood() } else { idle() });
        overload.remark(|_| String::new()).map_or('.', |_| '#')
    };
    load.chars().map(step).collect()
}

#[test]
fn an_overload_is_reported_after_three_seconds_and_forgotten_after_five() {
    assert_eq!(timeline("####......#"), "..######...");
}

#[test]
fn an_overload_begins_once() {
    let mut overload = Overload::default();
    let has_begun = [(); 4].map(|()| overload.observe(flood()));
    assert_eq!(has_begun, [false, false, true, false]);
}

#[test]
fn separate_bursts_are_no_overload() {
    assert_eq!(timeline("##...##...##"), "............");
}

#[test]
fn an_overload_continues_while_its_clients_back_off() {
    assert_eq!(timeline("#.#.#....#.."), "....########");
}

#[test]
fn a_queue_that_is_fast_or_empties_is_no_overload() {
    let mut fast = queue(NOISY, 900, 900);
    fast.delay = idle().target;
    for queue in [fast, queue(NOISY, 0, 0)] {
        assert_eq!(remark_after(vec![report(Class::Live, queue); 9]), None);
    }
}

#[test]
fn the_remark_names_the_flood_and_not_the_latest_waiter() {
    let bystander = report(Class::Publish, queue("subject quiet", 1, 1));
    assert_eq!(
        remark_after(vec![flood(), flood(), bystander]).unwrap(),
        "it is overloaded. Publishes wait up to 250 ms, and some are refused (90 waiting, 89 from \
         `subject noisy on t.noisy.>`). The limit is this node's CPU. If this lasts, slow down these \
         clients, or add CPU or nodes"
    );
}

#[test]
fn nobody_in_a_crowd_is_named() {
    let storm = report(Class::Read, queue("subject ann", 3, 900));
    let remark = remark_after(vec![storm; 3]).unwrap();
    let expected = "reads wait up to 250 ms (900 waiting, from 898 sources). ";
    assert!(remark.contains(expected), "{remark}");
}

#[test]
fn a_name_is_shortened_and_stays_within_its_quotes() {
    let name = format!("subject `{}", "é".repeat(500));
    let remark = remark_after(vec![report(Class::Read, queue(&name, 9, 9)); 3]).unwrap();
    assert_eq!(remark.matches('`').count(), 2);
    assert!(remark.contains("é…`"), "{remark}");
}

#[test]
fn the_remark_names_the_usual_bottleneck_and_advises_more_cpu_only_for_the_cpu() {
    let n2 = NodeId(2);
    for (bottleneck, resource, needs_cpu) in [
        (Bottleneck::Cpu(n2), "the CPU of n2", true),
        (Bottleneck::DiskWrites(n2), "n2 can write", false),
        (Bottleneck::DiskReads(n2), "n2 can read", false),
        (Bottleneck::Memory(n2), "a response from n2", false),
    ] {
        let limited = Report {
            bottlenecks: [bottleneck].into(),
            ..flood()
        };
        let remark = remark_after(vec![limited.clone(), limited, flood()]).unwrap();
        assert!(remark.contains(resource), "{remark}");
        assert_eq!(remark.contains("add CPU"), needs_cpu, "{remark}");
    }
}
