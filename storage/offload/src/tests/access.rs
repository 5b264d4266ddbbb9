//! Stores that reject some requests, or answer none.

use super::*;
use std::collections::HashMap;
use std::io::Read;
use std::time::Duration;

/// Keeps objects of one block, and answers `status` to requests whose head contains `rejected`.
fn store_rejecting(rejected: &'static str, status: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("HTTP://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut objects = HashMap::new();
        for mut socket in listener.incoming().flatten() {
            let mut reader = BufReader::new(&socket);
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
            let mut body = vec![0; header("content-length: ").map_or(0, |it| it.parse().unwrap())];
            if head.is_empty() || reader.read_exact(&mut body).is_err() {
                continue;
            }
            let (method, path) = head[0].split_once(' ').unwrap();
            let stored = objects.get(path).cloned().unwrap_or_default();
            let (status, body) = match method {
                _ if head.concat().contains(rejected) => (status, Vec::new()),
                "PUT" => (
                    200,
                    objects.insert(path.to_owned(), body).unwrap_or_default(),
                ),
                "DELETE" => (200, objects.remove(path).unwrap_or_default()),
                "POST" => (200, b"<R><UploadId>1</UploadId></R>".to_vec()),
                _ => (header("range: ").map_or(200, |_| 206), stored),
            };
            let (size, last) = (body.len(), body.len().saturating_sub(1));
            let head = format!(
                "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: 1\r\nContent-Length: {size}\r\n\
                 Content-Range: bytes 0-{last}/{size}\r\n\r\n"
            );
            drop(socket.write_all(&[head.into_bytes(), body].concat()));
        }
    });
    url
}

fn key(id: &str) -> AccessKey {
    let (id, secret) = (id.to_owned(), "secret".to_owned());
    AccessKey { id, secret }
}

fn offloader(own: &str, allowed: Option<&str>, entry_bytes: usize) -> Offloader {
    let mut locations = OffloadSettings::default();
    (locations.s3.bucket, locations.s3.endpoint) = ("bucket".to_owned(), own.to_owned());
    locations
        .allowed_endpoints
        .extend(allowed.map(str::to_owned));
    let settings = Settings {
        access_key: key("BROKER"),
        uploads_max: 1,
        ..Settings::default()
    };
    Offloader::new(settings, locations.into(), Arc::new(ledger([entry_bytes])))
}

/// With the broker's credentials as the fallback.
fn with_key(id: &str, endpoint: Option<&str>) -> Box<LedgerObjects> {
    Box::new(LedgerObjects {
        access_key: Some(key(id)),
        fallback_keys: vec![None],
        ..objects(Driver::S3, endpoint)
    })
}

fn upload_of(objects: Box<LedgerObjects>) -> OffloadRequest {
    OffloadRequest::Upload {
        op_id: 1,
        objects,
        entries: 1,
        bytes: 0,
        log_name: "a".to_owned(),
    }
}

#[test]
fn every_request_but_an_upload_tries_the_next_key() {
    let offloader = offloader(&store_rejecting("=WRONG/", 403), None, 5);
    for id in ["WRONG", "mal\nformed"] {
        let (op_id, wrong) = (1, || with_key(id, None));
        let result = run(&offloader, upload_of(wrong()));
        assert!(matches!(result, Err(OffloadError::NothingWritten(_))));
        run(&offloader, upload_of(with_key("RIGHT", None))).unwrap();
        let verify = OffloadRequest::Verify {
            op_id,
            objects: wrong(),
            entries: 1,
        };
        run(&offloader, verify.clone()).unwrap();
        run(&offloader, read(wrong(), 0, 0, 1)).unwrap();
        let objects = vec![*wrong()];
        run(&offloader, OffloadRequest::Delete { op_id, objects }).unwrap();
        run(&offloader, verify).unwrap_err();
    }
}

#[test]
fn an_endpoint_that_became_the_brokers_is_reached_only_with_a_policys_key() {
    let own = store_rejecting("=WRONG/", 403);
    let offloader = offloader(&own, None, 5);
    run(&offloader, upload_of(with_key("RIGHT", Some(&own)))).unwrap();
    let read_as = |id| run(&offloader, read(with_key(id, Some(&own)), 0, 0, 1));
    assert!(matches!(read_as("WRONG"), Err(OffloadError::Refused(_))));
    read_as("RIGHT").unwrap();
}

#[test]
fn only_a_rejected_first_request_counts_as_nothing_written() {
    for (rejected, status, bytes, expected) in [
        ("PUT", 301, 5, true),
        ("PUT", 400, 5, true),
        ("PUT", 500, 5, false),
        ("-index", 403, 5, false),
        ("?uploads", 403, 9 << 20, true),
        ("partNumber", 403, 9 << 20, false),
    ] {
        let offloader = offloader(&store_rejecting(rejected, status), None, bytes);
        let error = run(&offloader, upload_of(with_key("A", None))).unwrap_err();
        let is_clean = matches!(error, OffloadError::NothingWritten(_));
        assert_eq!(is_clean, expected, "{rejected}: {error}");
    }
}

#[test]
fn an_endpoint_that_hangs_delays_no_other() {
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", hung.local_addr().unwrap());
    let offloader = offloader(&store_rejecting("=WRONG/", 403), Some(&url), 5);
    start(&offloader, upload_of(with_key("A", Some(&url))));
    let _unanswered = hung.accept().unwrap();
    let reply = start(&offloader, upload_of(with_key("B", None)));
    let reply = reply.recv_timeout(Duration::from_secs(30)).unwrap();
    assert!(matches!(reply, OffloadReply::Done { result: Ok(()), .. }));
}
