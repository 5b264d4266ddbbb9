use super::{InputSender, PENDING_BYTES_MAX, READ_AHEAD_MAX, line};
use bytes::Bytes;
use std::io::{BufReader, Read, repeat};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::channel;

#[test]
fn line_terminators_are_stripped() {
    let mut input = &b"one\r\n\ntwo\r\r\nfive5\r\nlast\r"[..];
    let mut lines = Vec::new();
    while let Some(next) = line(&mut input, 1, 5).unwrap() {
        lines.push(next);
    }
    assert_eq!(lines, ["one", "", "two\r", "five5", "last"]);
}

#[test]
fn unterminated_line_stops_at_the_size_limit() {
    let mut input = BufReader::new(repeat(b'x')).take(1_000_000);
    let error = line(&mut input, 7, 1000).unwrap_err().to_string();
    assert!(
        error.starts_with("line 7 is longer than 1000 bytes"),
        "{error}"
    );
    assert!(input.limit() > 900_000);
}

#[test]
fn read_ahead_is_limited_in_bytes() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let (sender, mut receiver) = channel(READ_AHEAD_MAX);
    let memory = Arc::new(Semaphore::new(PENDING_BYTES_MAX as usize));
    let input_sender = InputSender {
        memory: Arc::clone(&memory),
        runtime: runtime.handle().clone(),
        sender,
    };
    let half = Bytes::from(vec![0; PENDING_BYTES_MAX as usize / 2]);
    let reading = std::thread::spawn(move || {
        input_sender.send_all(std::iter::repeat_n(half, 3).map(Ok));
    });
    let first = receiver.blocking_recv().unwrap();
    let second = receiver.blocking_recv().unwrap();
    assert_eq!(memory.available_permits(), 0);
    assert!(receiver.try_recv().is_err());
    drop(first);
    assert!(receiver.blocking_recv().unwrap().is_ok());
    drop(second);
    reading.join().unwrap();
}
