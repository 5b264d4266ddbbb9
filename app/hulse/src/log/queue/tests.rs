use super::{Queue, WAITING_BYTES_MAX};

#[test]
fn dropped_lines_are_reported_in_order() {
    let queue = Queue::new();
    queue.lock().has_writer = true;
    let long = vec![b'x'; WAITING_BYTES_MAX - 5];
    for line in [b"first\n", &long[..], b"late\n", b"\n"] {
        queue.push(line);
    }
    let mut out = Vec::new();
    queue.write_waiting(&mut out);
    queue.push(b"again\n");
    queue.write_waiting(&mut out);
    let text = String::from_utf8(out).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!((lines.len(), lines[0], lines[2]), (3, "first", "again"));
    assert!(
        lines[1].starts_with("hulse: 3 log lines were dropped"),
        "{text}"
    );
}
