use super::limit_unsent;
use std::io::{ErrorKind, Write};
use std::net::{TcpListener, TcpStream};

/// Bytes that the kernel accepts for a peer that does not read.
fn buffered_bytes(limit: Option<u32>) -> usize {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (_peer, _) = listener.accept().unwrap();
    if let Some(bytes) = limit {
        limit_unsent(&socket, bytes).unwrap();
    }
    socket.set_nonblocking(true).unwrap();
    let mut sum = 0;
    loop {
        match socket.write(&[0; 64 * 1024]) {
            Ok(count) => sum += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return sum,
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn unsent_bytes_are_limited() {
    let (limited, free) = (buffered_bytes(Some(64 * 1024)), buffered_bytes(None));
    assert!(limited * 2 < free, "{limited} and {free} bytes");
}
