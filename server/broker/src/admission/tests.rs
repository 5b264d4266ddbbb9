use super::*;
use hulse_util::tls::test_certificates::TestCa;

#[tokio::test(start_paused = true)]
async fn the_oldest_connection_is_replaced_after_its_grace_period() {
    let (admission, started) = (Admission::new(2), Instant::now());
    let (first, mut second) = (admission.admit().await, admission.admit().await);
    let _third = admission.admit().await;
    assert_eq!(started.elapsed(), GRACE_PERIOD);
    first.await;
    assert!(timeout(GRACE_PERIOD, &mut second).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_authenticated_connection_frees_its_place_at_once() {
    let (admission, started) = (Admission::new(1), Instant::now());
    let first = admission.admit().await;
    tokio::join!(biased; admission.admit(), async move { drop(first) });
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_tls_handshake_has_a_deadline() {
    let directory = tempfile::tempdir().unwrap();
    let acceptor = Acceptor::new(&TestCa::new(directory.path()).server_settings()).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let _silent = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (socket, peer) = listener.accept().await.unwrap();
    let accepted = Admission::new(1).accept_tls(&acceptor, socket, peer).await;
    assert_eq!(accepted.unwrap_err().kind(), ErrorKind::TimedOut);
}
