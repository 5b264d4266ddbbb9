//! Slow and stalled transfers over a real socket, with a clock that the server advances.

use super::Connector;
use bytes::Bytes;
use object_store::client::{HttpConnector, HttpRequest};
use object_store::{ClientOptions, PutPayload};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;

const MIB: usize = 1024 * 1024;

/// Starts an upload. Returns the server's socket, after the request's head, and the response's body.
async fn start(bytes: usize) -> (TcpStream, JoinHandle<Result<Bytes, String>>) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(256 * 1024).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let listener = socket.listen(1).unwrap();
    let connector = Connector(hulse_util::tls::Connector::default().config());
    let client = connector
        .connect(&ClientOptions::new().with_allow_http(true))
        .unwrap();
    let mut request = HttpRequest::new(PutPayload::from(vec![0; bytes]).into());
    (*request.method_mut(), *request.uri_mut()) = (reqwest::Method::PUT, url.parse().unwrap());
    request.headers_mut().insert("content-length", bytes.into());
    let response = tokio::spawn(async move {
        let body = async { client.execute(request).await?.into_body().bytes().await };
        body.await.map_err(|error| crate::errors::cause(&error))
    });
    let (mut socket, mut head) = (listener.accept().await.unwrap().0, Vec::new());
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.unwrap());
    }
    (socket, response)
}

async fn advance(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_slow_transfer_takes_as_long_as_it_needs() {
    let (mut socket, response) = start(32 * MIB).await;
    let mut piece = vec![0; MIB / 8];
    for _ in 0..256 {
        socket.read_exact(&mut piece).await.unwrap();
        advance(1).await;
    }
    socket.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
    for _ in 0..256 {
        socket.write_all(&piece).await.unwrap();
        advance(1).await;
    }
    drop(socket);
    assert_eq!(response.await.unwrap().unwrap().len(), 32 * MIB);
}

#[tokio::test]
async fn a_stall_fails_a_request_at_every_stage() {
    for (bytes, answer, seconds) in [
        (32 * MIB, "", 188),
        (1, "", 60),
        (1, "HTTP/1.0 200 OK\r\n\r\na", 60),
    ] {
        let (mut socket, response) = start(bytes).await;
        socket.write_all(answer.as_bytes()).await.unwrap();
        for _ in 0..1000 {
            advance(1).await;
        }
        assert!(response.is_finished());
        assert_eq!(
            response.await.unwrap(),
            Err(format!("no progress for {seconds} s"))
        );
    }
}
