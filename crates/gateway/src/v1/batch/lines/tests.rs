use super::*;

fn read(text: &str, pieces: usize, max_len: usize) -> Vec<String> {
    let mut lines = Lines::new(max_len);
    let mut read = Vec::new();
    let mut keep = |line: BytesMut| read.push(String::from_utf8(line.to_vec()).unwrap());
    for piece in text.as_bytes().chunks(pieces) {
        lines.push(piece);
        while let Some(line) = lines.next() {
            keep(line);
        }
    }
    lines.last().map(&mut keep);
    read
}

#[test]
fn lines_are_the_same_for_any_chunking() {
    for pieces in 1..20 {
        assert_eq!(
            read("one\n\ntwo\nthree", pieces, 9),
            ["one", "", "two", "three"]
        );
        assert_eq!(read("one\n", pieces, 9), ["one", ""]);
    }
}

#[test]
fn an_overlong_line_is_reported_once_and_the_next_is_intact() {
    for pieces in 1..20 {
        let lines = read("one\nmuch too long\ntwo\nmuch too long again", pieces, 5);
        assert_eq!(lines.len(), 4, "{lines:?}");
        assert!(lines[1].len() > 5 && lines[3].len() > 5, "{lines:?}");
        assert_eq!((&*lines[0], &*lines[2]), ("one", "two"));
    }
}

#[test]
fn a_long_line_in_tiny_pieces_takes_linear_time() {
    let mut lines = Lines::new(1 << 20);
    for count in 1..=100_000 {
        lines.push(b"x");
        assert!(lines.next().is_none());
        // Checked at each step, because a quadratic search would take minutes to reach the end.
        assert_eq!(lines.looked_at, count);
    }
}
