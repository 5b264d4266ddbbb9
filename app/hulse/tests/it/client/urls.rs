//! Service URLs, lookups over HTTP, and the time limits of a connection.

use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::{Client, Credentials, ErrorKind, InitialPosition};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Starts a web server, and returns its address. `respond` gets a request's path and its whole
/// head, and returns what follows `HTTP/1.1`, or `None` to close the connection.
async fn web_server(respond: impl Fn(&str, &str) -> Option<String> + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n")
                && let Ok(byte) = socket.read_u8().await
            {
                head.push(byte.into());
            }
            if let Some(response) = head.split(' ').nth(1).and_then(|path| respond(path, &head)) {
                let response = format!("HTTP/1.1 {response}");
                // The client closes the connection in the middle of an oversized response.
                let _ = socket.write_all(response.as_bytes()).await;
            }
        }
    });
    address
}

fn redirect(location: &str) -> Option<String> {
    Some(format!("307 Moved\r\nLocation: {location}\r\n\r\n"))
}

#[test]
fn an_http_url_finds_partitions_and_patterns() {
    run(async |it| {
        it.partition("in-1", 2);
        let url = format!("http://{}/a/path", it.web);
        let client = builder(&url).keepalive_interval(SOON * 20);
        let client = client.connect().await.unwrap();
        assert_eq!(client.partitions(&it.topic("in-1")).await.unwrap(), 2);
        for (name, numbers) in [("in-1", 0..2), ("in-2 \u{e9}+", 2..4), ("in-3-DLQ", 4..6)] {
            let producer = client.producer(it.topic(name)).create().await.unwrap();
            publish(&producer, numbers).await;
        }
        let consumer = client
            .consumer("s")
            .pattern(it.topic(r"\Qin-\E[^/]++(?<!-DLQ)"));
        let consumer = consumer.initial_position(InitialPosition::Earliest);
        let consumer = consumer.subscribe().await.unwrap();
        assert_eq!(sorted(consume(&consumer, 4).await), all(0..4));
        assert_eq!(it.subscription("in-3-DLQ"), serde_json::Value::Null);
        let missing = client.producer("no-such/namespace/t").create().await;
        assert_eq!(missing.unwrap_err().kind(), ErrorKind::NotFound);
        let forwarded = builder(&url).prefer_service_url(true).connect().await;
        assert_eq!(forwarded.unwrap_err().kind(), ErrorKind::InvalidInput);
    });
}

#[test]
fn http_lookups_follow_redirects_with_credentials_and_move_to_the_next_host() {
    run(async |it| {
        let web = it.web.clone();
        let owner = web_server(move |path, head| match head.contains("Bearer secret") {
            true => redirect(&format!("http://{web}{path}")),
            false => Some("401 Unauthorized\r\n\r\n".to_owned()),
        });
        let owner = owner.await;
        for failure in [None, Some("502 Bad Gateway\r\n\r\n")] {
            let is_down = Arc::new(AtomicBool::new(false));
            let (next, is_failing) = (owner.clone(), is_down.clone());
            let first = web_server(move |path, _| match is_failing.load(SeqCst) {
                true => failure.map(str::to_owned),
                false => redirect(&format!("http://{next}{path}")),
            });
            let client = builder(&format!("http://{};{owner}", first.await));
            let client = client.credentials(Credentials::token("secret"));
            let client = client.connect().await.unwrap();
            for name in ["before", "after"] {
                let producer = client.producer(it.topic(name)).create().await.unwrap();
                producer.send("x").await.unwrap();
                is_down.store(true, SeqCst);
            }
        }
        let anonymous = Client::connect(format!("http://{owner}")).await;
        assert_eq!(anonymous.unwrap_err().kind(), ErrorKind::Authentication);
    });
}

#[test]
fn bad_http_responses_are_errors() {
    block_on(async {
        let address = web_server(|path, head| match path.rsplit('/').nth(1)? {
            "loop" => redirect(path),
            "scheme" => {
                let host = head.split_once("host: ")?.1.lines().next()?;
                redirect(&format!("https://{host}{path}"))
            }
            "large" => Some(format!("200 OK\r\n\r\n{}", " ".repeat(33 << 20))),
            "denied" => Some("403 Forbidden\r\n\r\n{\"reason\": \"not yours\"}".to_owned()),
            _ => Some("200 OK\r\n\r\n<html>".to_owned()),
        });
        let url = format!("http://{}", address.await);
        for (topic, expected) in [
            ("loop", "more than 20 times"),
            ("scheme", "the scheme of the service URL"),
            ("denied", "403 Forbidden: not yours"),
            ("page", "lacks what a Pulsar broker returns"),
            ("large", "exceeds 33554432 bytes"),
        ] {
            let client = builder(&url).operation_timeout(Duration::from_secs(3));
            let client = client.connect().await.unwrap();
            let error = client.partitions(topic).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{topic}: {error}");
        }
    });
}

#[test]
fn connecting_to_silent_hosts_ends_within_the_operation_timeout_of_each() {
    block_on(async {
        // The kernel accepts the connections.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let silent = listener.local_addr().unwrap();
        for scheme in ["pulsar", "pulsar+ssl", "http", "https"] {
            let client = builder(&format!("{scheme}://{silent},{silent}"));
            let started = Instant::now();
            let error = client.operation_timeout(SOON).connect().await.unwrap_err();
            assert!(
                error.to_string().ends_with("timed out after 50ms"),
                "{error}"
            );
            assert!(error.is_retryable());
            assert!((2 * SOON..Duration::from_secs(9)).contains(&started.elapsed()));
        }
    });
}

#[test]
fn keepalive_replaces_a_silent_connection_with_one_to_the_next_host() {
    run(async |it| {
        let (first, second) = (Relay::start(it).await, Relay::start(it).await);
        let client = builder(&format!("{};{}/path", first.url, second.url));
        let client = client
            .prefer_service_url(true)
            .keepalive_interval(SOON * 20);
        let client = client.connect().await.unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        assert_eq!(second.connections.load(SeqCst), 0);
        first.is_muted.store(true, SeqCst);
        producer.send("x").await.unwrap();
        assert_ne!(second.connections.load(SeqCst), 0);
    });
}
