//! Tests for reading observations from a directory.

use super::*;
use crate::observation::Recorder;

#[test]
fn the_files_of_a_directory_are_merged_by_time() {
    let dir = tempfile::tempdir().unwrap();
    let History { run, mut lines } = History::good();
    // Threads that share a file write slightly out of order, and one file ends in a partial line.
    lines.chunks_mut(7).for_each(<[(u64, Event)]>::reverse);
    let (mut publishers, mut others) = (Vec::new(), Vec::new());
    for (t, event) in lines {
        let publishing = matches!(event, Event::Publish { .. } | Event::Acked { .. });
        let file = if publishing {
            &mut publishers
        } else {
            &mut others
        };
        Recorder::new(file)
            .record(&history::line(t, event))
            .unwrap();
    }
    others.extend(b"{\"t\":4");
    let write = |name: &str, bytes: &[u8]| {
        let mut file = std::fs::File::create_new(dir.path().join(name)).unwrap();
        std::io::Write::write_all(&mut file, bytes).unwrap();
    };
    write("b-pub.jsonl", &publishers);
    write("a-sub.jsonl", &others);
    write("run.json", &serde_json::to_vec(&run).unwrap());
    let report = verify_dir(dir.path()).unwrap();
    assert!(report.is_clean(), "{report}");
    assert_eq!(report.acked_durable, 11);
    // A line that is not an observation is reported with its file and line number.
    write("c.jsonl", b"{}\n");
    let error = verify_dir(dir.path()).unwrap_err().to_string();
    assert!(error.contains("c.jsonl, line 1"), "{error}");
}
