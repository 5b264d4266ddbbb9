use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::net::{TcpListener, TcpStream};

const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

#[tokio::test(start_paused = true)]
async fn only_idle_connections_time_out() {
    let slots = Arc::new(Slots::default());
    let slot = slots.admit(1).await;
    let (ours, mut theirs) = duplex(64);
    let mut connection = HttpConnection::new(ours, PEER, slot);
    for _ in 0..3 {
        tokio::time::advance(IDLE_TIMEOUT - Duration::from_secs(1)).await;
        theirs.write_all(b"x").await.unwrap();
        assert_eq!(connection.read_u8().await.unwrap(), b'x');
        connection.write_all(b"y").await.unwrap();
    }
    let silent = connection.read_u8().await.unwrap_err();
    assert_eq!(silent.kind(), io::ErrorKind::TimedOut);
    assert_eq!(slots.count(), 1);
    drop(connection);
    assert_eq!(slots.count(), 0);
}

#[tokio::test(start_paused = true)]
async fn trickled_request_times_out() {
    let slots = Arc::new(Slots::default());
    let slot = slots.admit(1).await;
    let (ours, mut theirs) = duplex(64);
    let mut connection = HttpConnection::new(ours, PEER, slot);
    let mut bytes = 0;
    let closed = loop {
        tokio::time::advance(IDLE_TIMEOUT - Duration::from_secs(1)).await;
        theirs.write_all(b"x").await.unwrap();
        match connection.read_u8().await {
            Ok(_) => bytes += 1,
            Err(error) => break error,
        }
    };
    assert_eq!((closed.kind(), bytes), (io::ErrorKind::TimedOut, 3));
}

#[tokio::test(start_paused = true)]
async fn active_request_suspends_idle_timeout_and_holds_slot() {
    let slots = Arc::new(Slots::default());
    let slot = slots.admit(1).await;
    let (ours, _theirs) = duplex(64);
    let mut connection = HttpConnection::new(ours, PEER, slot);
    let guard = connection.active_requests.begin();
    let waited = tokio::time::timeout(3 * IDLE_TIMEOUT, connection.read_u8()).await;
    assert!(waited.is_err(), "the connection must stay open");
    drop(connection);
    assert_eq!(slots.count(), 1, "the request is still in progress");
    drop(guard);
    assert_eq!(slots.count(), 0);
}

async fn listener(authenticates: bool) -> HttpListener {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = Port {
        address: listener.local_addr().unwrap(),
        listener,
        acceptor: None,
    };
    HttpListener::new(vec![port], 10, authenticates)
}

#[tokio::test(start_paused = true)]
async fn only_an_unauthenticated_connection_makes_room_for_a_new_one() {
    let mut listener = listener(true).await;
    listener.admission = Admission::new(1);
    let address = listener.ports[0].address;
    let mut clients = [(); 3].map(|()| std::net::TcpStream::connect(address).unwrap());
    let mut known = listener.accept().await;
    known.active_requests.mark_authenticated();
    let mut unknown = listener.accept().await;
    let _newest = listener.accept().await;
    let closed = unknown.read_u8().await.unwrap_err();
    assert_eq!(closed.kind(), io::ErrorKind::ConnectionAborted);
    std::io::Write::write_all(&mut clients[0], b"x").unwrap();
    tokio::time::resume();
    assert_eq!(known.read_u8().await.unwrap(), b'x');
}

#[tokio::test]
async fn accept_waits_at_the_connection_limit() {
    let mut http_listener = listener(false).await;
    http_listener.connections_max = 1;
    let address = http_listener.ports[0].address;
    let _clients = [
        TcpStream::connect(address).await.unwrap(),
        TcpStream::connect(address).await.unwrap(),
    ];
    let first = http_listener.accept().await;
    {
        let second = http_listener.accept();
        tokio::pin!(second);
        let polled = std::future::poll_fn(|context| Poll::Ready(second.as_mut().poll(context)));
        assert!(polled.await.is_pending());
        drop(first);
        second.await;
    }
}
