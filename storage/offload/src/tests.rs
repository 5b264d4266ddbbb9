//! The driver against a directory, and against a local socket that plays an S3 endpoint.

mod access;
mod pulsar;

use crate::format::{BLOCK_BYTES, BlockWriter, Index};
use crate::{Offloader, Settings};
use bytes::Bytes;
use hulse_events::offload::AccessKey;
use hulse_ledger_store::{
    Entry, LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, ReplySink,
};
use hulse_managed_ledger::offload::{
    Driver, LedgerObjects, Location, OffloadError, OffloadReply, OffloadRequest, OffloadSettings,
    OffloadedCopy, StoreKeys,
};
use hulse_util::tls::ClientSettings;
use hulse_util::tls::test_certificates::TestCa;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, mpsc};

const LEDGER: i64 = 7;

/// One ledger. A read of the entry `stall_at` is announced and never answered.
#[derive(Clone)]
struct Ledger {
    bodies: Arc<Vec<Bytes>>,
    stall_at: Option<(i64, mpsc::Sender<()>)>,
}

struct Client(Ledger, Arc<dyn ReplySink>);

impl LedgerStore for Ledger {
    fn connect(&self, sink: Arc<dyn ReplySink>) -> Box<dyn LedgerClient> {
        Box::new(Client(self.clone(), sink))
    }

    fn ping(&self, on_alive: Box<dyn FnOnce() + Send>) {
        on_alive();
    }
}

impl LedgerClient for Client {
    fn submit(&self, requests: Vec<LedgerRequest>) {
        let Some(&LedgerRequest::Read {
            op_id,
            ledger,
            first,
            ..
        }) = requests.first()
        else {
            panic!("{requests:?}");
        };
        if let Some((_, stalled)) = self.0.stall_at.as_ref().filter(|(at, _)| *at == first) {
            return stalled.send(()).unwrap();
        }
        let body = self.0.bodies.get(first as usize).cloned();
        let result = body.map(|body| vec![Entry { entry: first, body }]);
        self.1.push(vec![LedgerReply::Read {
            op_id,
            ledger,
            first,
            result: result.ok_or(LedgerError::NoSuchEntry(ledger, first)),
        }]);
    }

    fn is_saturated(&self) -> bool {
        false
    }
}

fn ledger(sizes: impl IntoIterator<Item = usize>) -> Ledger {
    let bodies = (1..).zip(sizes);
    let bodies = bodies.map(|(number, size): (u32, usize)| vec![number as u8; size].into());
    Ledger {
        bodies: Arc::new(bodies.collect()),
        stall_at: None,
    }
}

fn on_directory(directory: &Path, ledger: &Ledger) -> Offloader {
    let locations = OffloadSettings {
        directory: format!("file://{}", directory.display()),
        ..OffloadSettings::default()
    };
    Offloader::new(
        Settings::default(),
        locations.into(),
        Arc::new(ledger.clone()),
    )
}

fn objects(driver: Driver, endpoint: Option<&str>) -> LedgerObjects {
    let location = Location {
        driver,
        bucket: "bucket".to_owned(),
        region: String::new(),
        endpoint: endpoint.map(str::to_owned),
        broker_endpoint: None,
        is_written_as_broker: false,
    };
    let copy = OffloadedCopy {
        id: (0x0123_4567_89ab_cdef, 0xfedc_ba98_7654_3210),
        location,
        is_complete: false,
        is_local_deleted: false,
        timestamp_ms: 0,
    };
    LedgerObjects {
        ledger: LEDGER,
        copy,
        access_key: None,
        fallback_keys: Vec::new(),
    }
}

fn files() -> Box<LedgerObjects> {
    Box::new(objects(Driver::Directory, None))
}

fn start(offloader: &Offloader, request: OffloadRequest) -> mpsc::Receiver<OffloadReply> {
    let (sender, receiver) = mpsc::channel();
    offloader.submit(request, Box::new(move |reply| drop(sender.send(reply))));
    receiver
}

fn run(offloader: &Offloader, request: OffloadRequest) -> Result<Vec<Entry>, OffloadError> {
    match start(offloader, request).recv().unwrap() {
        OffloadReply::Done { result, .. } => result.map(|()| Vec::new()),
        OffloadReply::Read { result, .. } => result,
        OffloadReply::Found { .. } => panic!("it has no entries"),
    }
}

fn upload(entries: i64) -> OffloadRequest {
    OffloadRequest::Upload {
        op_id: 1,
        objects: files(),
        entries,
        bytes: 0,
        log_name: "t/n/persistent/a".to_owned(),
    }
}

fn verify(entries: i64) -> OffloadRequest {
    let (op_id, objects) = (2, files());
    OffloadRequest::Verify {
        op_id,
        objects,
        entries,
    }
}

fn delete() -> OffloadRequest {
    let (op_id, objects) = (3, vec![*files()]);
    OffloadRequest::Delete { op_id, objects }
}

fn read(objects: Box<LedgerObjects>, first: i64, last: i64, bytes_max: usize) -> OffloadRequest {
    OffloadRequest::Read {
        op_id: 4,
        objects,
        first,
        last,
        bytes_max,
    }
}

fn names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[test]
fn entries_of_any_size_are_read_back_from_any_position() {
    let exact = BLOCK_BYTES - 128 - 12;
    let sizes = [0, 1, exact, exact + 1, 5, 9 << 20];
    let ledger = ledger(sizes.into_iter().chain([40_000; 80]));
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger);
    // The ledger has one entry more than was confirmed.
    let entries = ledger.bodies.len() as i64 - 1;
    run(&offloader, upload(entries)).unwrap();
    let key = "01234567-89ab-cdef-fedc-ba9876543210-ledger-7";
    assert_eq!(
        names(directory.path()),
        [key.to_owned(), format!("{key}-index")]
    );
    run(&offloader, verify(entries)).unwrap();
    for first in (0..entries).rev().chain(0..entries) {
        let found = run(&offloader, read(files(), first, entries, 100_000)).unwrap();
        let bytes: usize = found.iter().map(|entry| entry.body.len()).sum();
        assert!(
            found.len() == 1 || (1..=100_000).contains(&bytes),
            "{first}"
        );
        for (id, entry) in (first..).zip(found) {
            assert!(entry.entry == id && entry.body == ledger.bodies[id as usize]);
        }
    }
    assert_eq!(
        run(&offloader, read(files(), 7, 8, usize::MAX))
            .unwrap()
            .len(),
        2
    );
    let beyond = run(&offloader, read(files(), entries, entries, 1));
    assert!(matches!(beyond, Err(OffloadError::Damaged(_))));
    run(&offloader, delete()).unwrap();
    run(&offloader, delete()).unwrap();
    assert_eq!(names(directory.path()), [""; 0]);
}

#[test]
fn a_damaged_block_fails_only_its_reads_and_only_until_it_is_restored() {
    let (ledger, directory) = (ledger([600_000; 3]), tempfile::tempdir().unwrap());
    let offloader = on_directory(directory.path(), &ledger);
    run(&offloader, upload(3)).unwrap();
    let path = directory.path().join(files().data_key());
    let intact = std::fs::read(&path).unwrap();
    let mut damaged = intact.clone();
    damaged[700_000] ^= 1;
    std::fs::write(&path, &damaged).unwrap();
    let error = run(&offloader, read(files(), 1, 1, 1)).unwrap_err();
    assert!(matches!(&error, OffloadError::Damaged(text) if text.contains("checksum")));
    run(&offloader, read(files(), 2, 2, 1)).unwrap();
    std::fs::write(&path, &intact).unwrap();
    let found = run(&offloader, read(files(), 1, 1, 1)).unwrap();
    assert!(found[0].body == ledger.bodies[1]);

    let is_damaged = |entries| {
        matches!(
            run(&offloader, verify(entries)),
            Err(OffloadError::Damaged(_))
        )
    };
    assert!(!is_damaged(3) && is_damaged(2));
    std::fs::write(&path, &intact[1..]).unwrap();
    assert!(is_damaged(3));
    std::fs::remove_file(&path).unwrap();
    assert!(is_damaged(3));
}

#[test]
fn verification_finds_a_changed_bit_in_any_block() {
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger([600_000; 6]));
    run(&offloader, upload(6)).unwrap();
    let path = directory.path().join(files().data_key());
    let intact = std::fs::read(&path).unwrap();
    for block in 0..6 {
        let mut damaged = intact.clone();
        damaged[block * 600_000 + 300_000] ^= 1;
        std::fs::write(&path, &damaged).unwrap();
        let error = run(&offloader, verify(6)).unwrap_err();
        assert!(matches!(error, OffloadError::Damaged(_)), "{error}");
    }
}

/// The managed ledger deletes the objects after `Damaged`.
#[test]
fn damaged_objects_are_kept_if_the_local_copy_is_unreadable() {
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger([5; 3]));
    run(&offloader, upload(3)).unwrap();
    std::fs::remove_file(directory.path().join(files().index_key())).unwrap();
    let offloader = on_directory(directory.path(), &ledger([5; 2]));
    let error = run(&offloader, verify(3)).unwrap_err();
    assert!(matches!(&error, OffloadError::Unavailable(text) if text.contains("local copy")));
}

#[test]
fn no_change_to_an_index_changes_what_it_says() {
    let mut writer = BlockWriter::default();
    for _ in 0..3 {
        writer.add(b"body");
        writer.finish_block();
    }
    let bytes = writer.encode_index();
    let intact = Index::decode(&bytes).unwrap();
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(Index::decode(&damaged).is_none_or(|index| index == intact));
        assert_eq!(Index::decode(&bytes[..bit / 8]), None);
    }
}

#[test]
fn an_unreadable_entry_fails_the_upload() {
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger([5; 3]));
    let error = run(&offloader, upload(4)).unwrap_err().to_string();
    assert!(error.contains("entry 7:3 does not exist"), "{error}");
    assert_eq!(names(directory.path()), [""; 0]);
}

#[test]
fn a_deletion_cancels_the_upload_and_removes_what_a_crash_left() {
    let (stalled, on_stalled) = mpsc::channel();
    let ledger = Ledger {
        stall_at: Some((3, stalled)),
        ..ledger([5 << 20; 4])
    };
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger);
    let reply = start(&offloader, upload(4));
    on_stalled.recv().unwrap();
    let partial = names(directory.path());
    assert_eq!(partial.len(), 1);
    run(&offloader, delete()).unwrap();
    let reply = reply.recv().unwrap();
    assert!(matches!(reply, OffloadReply::Done { result: Err(_), .. }));
    assert_eq!(names(directory.path()), [""; 0]);

    std::fs::write(directory.path().join(&partial[0]), "part").unwrap();
    run(&offloader, delete()).unwrap();
    assert_eq!(names(directory.path()), [""; 0]);
}

#[test]
fn nothing_is_deleted_while_the_metadata_may_be_stale() {
    let directory = tempfile::tempdir().unwrap();
    let locations = OffloadSettings {
        directory: directory.path().display().to_string(),
        ..OffloadSettings::default()
    };
    let settings = Settings {
        keeps_objects: true,
        ..Settings::default()
    };
    let offloader = Offloader::new(settings, locations.into(), Arc::new(ledger([5])));
    run(&offloader, upload(1)).unwrap();
    assert!(run(&offloader, delete()).is_err());
    run(&offloader, verify(1)).unwrap();
}

/// Denies every request, repeating it in the response as S3 does. Returns the URL and the requests.
fn denying_endpoint() -> (String, mpsc::Receiver<String>) {
    endpoint_answering("403 Forbidden".to_owned())
}

fn endpoint_answering(status: String) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let body = format!("<Error><Code>SignatureDoesNotMatch</Code>{request}</Error>");
            drop(sender.send(request));
            let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length");
            drop(write!(socket, "{head}: {}\r\n\r\n{body}", body.len()));
        }
    });
    (url, requests)
}

#[test]
fn the_brokers_credentials_go_only_to_its_own_endpoint_and_into_no_error() {
    let key = |id: &str| AccessKey {
        id: id.to_owned(),
        secret: "secret".to_owned(),
    };
    let [
        (own, own_requests),
        (allowed, allowed_requests),
        (other, other_requests),
    ] = [(); 3].map(|()| denying_endpoint());
    let locations = OffloadSettings {
        driver: "aws-s3".to_owned(),
        s3: StoreKeys {
            endpoint: own,
            ..StoreKeys::default()
        },
        allowed_endpoints: vec![allowed.clone()],
        ..OffloadSettings::default()
    };
    let settings = Settings {
        access_key: key("BROKER"),
        ..Settings::default()
    };
    let offloader = Offloader::new(settings, locations.into(), Arc::new(ledger([])));
    let refusal = |endpoint: Option<&str>, access_key| {
        let objects = LedgerObjects {
            access_key,
            ..objects(Driver::S3, endpoint)
        };
        match run(&offloader, read(Box::new(objects), 0, 0, 1)) {
            Err(OffloadError::Refused(text)) => text,
            other => panic!("{other:?}"),
        }
    };
    let text = refusal(None, None);
    assert!(own_requests.recv().unwrap().contains("Credential=BROKER/"));
    assert!(
        text.ends_with("(403 Forbidden, SignatureDoesNotMatch)"),
        "{text}"
    );
    assert!(!text.contains("BROKER"), "{text}");

    assert!(refusal(Some(&allowed), None).contains("credentials"));
    assert!(refusal(Some(&allowed), Some(key("a\nb"))).contains("malformed"));
    refusal(Some(&allowed), Some(key("TENANT")));
    assert!(
        allowed_requests
            .recv()
            .unwrap()
            .contains("Credential=TENANT/")
    );
    let text = refusal(Some(&other), Some(key("TENANT")));
    assert!(text.contains("hulse.offloadAllowedEndpoints"), "{text}");
    for requests in [own_requests, allowed_requests, other_requests] {
        assert_eq!(requests.try_recv().ok(), None);
    }
}

fn on_s3(endpoint: &str, tls: ClientSettings) -> Offloader {
    let mut locations = OffloadSettings::default();
    (locations.s3.bucket, locations.s3.endpoint) = ("bucket".to_owned(), endpoint.to_owned());
    let (id, secret) = ("id".to_owned(), "secret".to_owned());
    let settings = Settings {
        access_key: AccessKey { id, secret },
        tls,
        ..Settings::default()
    };
    Offloader::new(settings, locations.into(), Arc::new(ledger([])))
}

#[test]
fn redirects_are_not_followed() {
    let (other, requests) = denying_endpoint();
    for status in [301, 302, 303, 307, 308] {
        let (own, _) = endpoint_answering(format!("{status} Moved\r\nLocation: {other}"));
        let (offloader, copy) = (
            on_s3(&own, ClientSettings::default()),
            objects(Driver::S3, None),
        );
        let (op_id, objects) = (1, vec![copy.clone()]);
        for request in [
            read(copy.into(), 0, 0, 1),
            OffloadRequest::Delete { op_id, objects },
        ] {
            let error = run(&offloader, request).unwrap_err().to_string();
            assert!(error.contains(&format!("({status} ")), "{error}");
        }
    }
    assert_eq!(requests.try_recv().ok(), None);
}

#[test]
fn a_store_is_verified_against_the_trust_file() {
    let directory = tempfile::tempdir().unwrap();
    let ca = TestCa::new(directory.path());
    let acceptor = hulse_util::tls::Acceptor::new(&ca.server_settings()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime
        .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
        .unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let plain = denying_endpoint().0.replace("http://", "");
    runtime.spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(mut outer) = acceptor.accept(socket).await {
                let mut inner = tokio::net::TcpStream::connect(&plain).await.unwrap();
                drop(tokio::io::copy_bidirectional(&mut outer, &mut inner).await);
            }
        }
    });
    for (tls, cause) in [
        (ClientSettings::default(), "certificate"),
        (ca.client_settings(None), "403"),
    ] {
        let request = read(objects(Driver::S3, None).into(), 0, 0, 1);
        let error = run(&on_s3(&url, tls), request).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_directory_without_a_logs_copies_proves_nothing_unless_it_is_known_to_be_mounted() {
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger([10, 20, 30]));
    let count = |like, must_be_complete| {
        let find = OffloadRequest::Find {
            op_id: 5,
            like,
            must_be_complete,
        };
        let OffloadReply::Found { result, .. } = start(&offloader, find).recv().unwrap() else {
            panic!()
        };
        result.map(|found| found.len())
    };
    let mut trimmed = files();
    trimmed.copy.id.0 = 5;
    assert_eq!(count(trimmed.clone(), false), Ok(0));
    // Another topic may offload to a bare mount point.
    run(&offloader, upload(3)).unwrap();
    let error = count(trimmed.clone(), true).unwrap_err();
    assert!(error.to_string().contains("hulse-mounted"), "{error}");
    // Copies from before the restore are on the volume.
    assert_eq!(count(files(), true), Ok(1));
    assert_eq!(count(trimmed, true), Ok(0));
}

#[test]
fn the_copies_of_a_log_are_found_by_their_prefix() {
    let directory = tempfile::tempdir().unwrap();
    let offloader = on_directory(directory.path(), &ledger([10, 20, 30]));
    run(&offloader, upload(3)).unwrap();
    let (mut incomplete, mut foreign) = (files(), files());
    (incomplete.copy.id.1, foreign.copy.id.0) = (5, 5);
    for key in [
        incomplete.data_key(),
        foreign.data_key(),
        foreign.index_key(),
    ] {
        std::fs::write(directory.path().join(key), "").unwrap();
    }
    let find = OffloadRequest::Find {
        op_id: 5,
        like: files(),
        must_be_complete: true,
    };
    let OffloadReply::Found { result, .. } = start(&offloader, find).recv().unwrap() else {
        panic!()
    };
    let found = Vec::from_iter(result.unwrap().iter().map(|it| (it.ledger, it.id, it.size)));
    assert_eq!(
        found,
        [
            (LEDGER, incomplete.copy.id, None),
            (LEDGER, files().copy.id, Some((3, 60)))
        ]
    );
}
