use super::*;
use std::time::Duration;

/// A proxy, and both ends of a connection through it.
fn connected() -> (Proxy, TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = Proxy::start(&listener.local_addr().unwrap().to_string()).unwrap();
    let client = TcpStream::connect(proxy.address()).unwrap();
    (proxy, client, listener.accept().unwrap().0)
}

#[test]
fn a_black_hole_holds_the_bytes_of_its_process_until_it_is_healed() {
    let (proxy, mut client, mut server) = connected();
    let mut byte = [0];
    proxy.black_hole_from(std::os::unix::process::parent_id());
    client.write_all(b"a").unwrap();
    server.read_exact(&mut byte).unwrap();

    proxy.black_hole_from(std::process::id());
    client.write_all(b"b").unwrap();
    let timeout = Duration::from_millis(100);
    server.set_read_timeout(Some(timeout)).unwrap();
    assert!(server.read(&mut byte).is_err());

    proxy.heal();
    server.set_read_timeout(None).unwrap();
    server.read_exact(&mut byte).unwrap();
    assert_eq!(&byte, b"b");
}

#[test]
fn a_cut_closes_both_ends_and_new_connections() {
    let (proxy, client, server) = connected();
    proxy.cut();
    for mut stream in [client, server, TcpStream::connect(proxy.address()).unwrap()] {
        assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0);
    }
}
