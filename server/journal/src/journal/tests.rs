use crate::group_wait::FULL_BYTES;
use crate::journal::{Caller, Journal, JournalSettings};
use crate::queue::Queue;
use crate::supervisor::Supervisor;
use bytes::Bytes;
use hulse_bookie::{Bookie, BookieReply, BookieRequest};
use hulse_disk_log::LogSettings;
use hulse_ledger_store::Wakeup;
use hulse_sim_io::SimDisk;
use hulse_sim_io::disk::OpKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

fn bookie(disk: &SimDisk) -> Bookie {
    let mut settings = LogSettings::new("log", [7; 16]);
    settings.segment_bytes = 64 * 1024;
    Bookie::open(Arc::new(disk.clone()), settings).unwrap()
}

fn journal_settings(reader_threads: u32) -> JournalSettings {
    JournalSettings {
        reader_threads,
        compaction_bytes_per_second: u64::MAX,
        group_wait: Duration::from_millis(1),
        is_urgent: Arc::default(),
    }
}

fn append(ledger: i64, entry: i64) -> BookieRequest {
    let body = Bytes::from_static(b"body");
    let length = 4 * (entry as u64 + 1);
    BookieRequest::Append {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length,
        body,
    }
}

type Inbox = Queue<BookieReply>;

impl Caller<BookieReply> for Inbox {
    fn complete(self: Arc<Self>, replies: Vec<BookieReply>, _: Wakeup) {
        self.push_all(replies);
    }

    fn wait_for_read_capacity(&self) {}
}

/// Waits for `count` replies.
fn replies(inbox: &Inbox, count: usize) -> Vec<BookieReply> {
    let mut replies = Vec::new();
    while replies.len() < count {
        inbox.take(&mut replies, None);
    }
    replies
}

#[test]
fn each_shard_gets_its_own_replies() {
    let journal = Journal::start(
        &Supervisor::default(),
        bookie(&SimDisk::new()),
        journal_settings(2),
        |_| {},
        || {},
    )
    .unwrap();
    let inboxes: Vec<Arc<Inbox>> = (0..3).map(|_| Arc::default()).collect();
    for entry in 0..50 {
        for (inbox, ledger) in inboxes.iter().zip(10..) {
            let request = BookieRequest::LastEntry {
                op_id: entry as u64,
                ledger,
                is_new: false,
            };
            journal
                .handle()
                .send(vec![append(ledger, entry), request], inbox.clone());
        }
    }
    for (inbox, own) in inboxes.iter().zip(10..) {
        let mut appended = 0;
        for reply in replies(inbox, 100) {
            match reply {
                BookieReply::Appended {
                    ledger,
                    entry,
                    result,
                } => {
                    assert_eq!((ledger, entry, result), (own, appended, Ok(())));
                    appended += 1;
                }
                BookieReply::LastEntry {
                    op_id,
                    ledger,
                    result,
                } => {
                    assert_eq!(ledger, own);
                    assert!(result.unwrap().0 >= op_id as i64);
                }
                other => panic!("unexpected reply: {other:?}"),
            }
        }
        assert_eq!(appended, 50);
        let read = BookieRequest::Read {
            op_id: 1,
            ledger: own,
            first: 0,
            last: 49,
            bytes_max: 1 << 20,
        };
        journal.handle().send(vec![read], inbox.clone());
        let BookieReply::Read {
            result: Ok(entries),
            ..
        } = &replies(inbox, 1)[0]
        else {
            panic!("no entries")
        };
        assert_eq!(entries.len(), 50);
    }
    assert_eq!(journal.handle().backlog_bytes(), 0);
    journal.close();
}

#[test]
fn close_writes_queued_appends() {
    let disk = SimDisk::new();
    let journal = Journal::start(
        &Supervisor::default(),
        bookie(&disk),
        journal_settings(1),
        |_| {},
        || {},
    )
    .unwrap();
    let inbox: Arc<Inbox> = Arc::default();
    for entry in 0..20 {
        journal.handle().send(vec![append(1, entry)], inbox.clone());
    }
    journal.close();
    assert_eq!(replies(&inbox, 20).len(), 20);
    assert_eq!(bookie(&disk).last_entry(1), Ok((19, 80)));
}

#[tokio::test]
async fn a_failed_sync_ends_the_process_and_confirms_nothing() {
    let disk = SimDisk::new();
    let supervisor = Supervisor::default();
    let journal = Journal::start(
        &supervisor,
        bookie(&disk),
        journal_settings(1),
        |_| {},
        || {},
    )
    .unwrap();
    let inbox: Arc<Inbox> = Arc::default();
    journal.handle().send(vec![append(1, 0)], inbox.clone());
    assert!(matches!(
        replies(&inbox, 1)[0],
        BookieReply::Appended { result: Ok(()), .. }
    ));
    disk.inject(Box::new(|op| {
        let is_sync = op.kind == OpKind::Sync && op.path.ends_with(".seg");
        is_sync.then(|| std::io::Error::other("injected sync failure"))
    }));
    journal.handle().send(vec![append(1, 1)], inbox.clone());
    assert!(matches!(
        replies(&inbox, 1)[0],
        BookieReply::Appended { result: Err(_), .. }
    ));
    let reason = supervisor.failed().await;
    assert!(
        reason.contains("accepts no more writes") && reason.contains("restart the broker"),
        "{reason}"
    );
    journal.close();
}

#[test]
fn an_idle_log_gets_a_sync_marker() {
    let (disk, inbox) = (SimDisk::new(), Arc::<Inbox>::default());
    let journal = Journal::start(
        &Supervisor::default(),
        bookie(&disk),
        journal_settings(1),
        |_| {},
        || {},
    )
    .unwrap();
    journal.handle().send(vec![append(1, 0)], inbox.clone());
    replies(&inbox, 1);
    let has_marker = || {
        let bytes = disk.bytes_of("log/segments/0000000000000001.seg").unwrap();
        bytes.windows(5).any(|it| it == b"HuRe\x02")
    };
    hulse_test_servers::wait_until(Duration::from_secs(60), has_marker).unwrap();
    journal.close();
}

#[test]
fn a_group_that_becomes_large_ends_its_wait() {
    let settings = JournalSettings {
        group_wait: Duration::from_secs(3600),
        ..journal_settings(1)
    };
    let bookie = bookie(&SimDisk::new());
    let journal = Journal::start(&Supervisor::default(), bookie, settings, |_| {}, || {}).unwrap();
    let (handle, inbox) = (journal.handle(), Arc::<Inbox>::default());
    let is_confirmed = |within| {
        let mut replies = Vec::new();
        inbox.take(&mut replies, Some(Instant::now() + within));
        !replies.is_empty()
    };
    // The first trial wait comes after some hundred commits.
    let waits = |entry| {
        handle.send(vec![append(1, entry)], inbox.clone());
        !is_confirmed(Duration::from_millis(200))
    };
    assert!((0..1000).any(waits));
    let more = (0..FULL_BYTES as i64 / 4).map(|entry| append(2, entry));
    handle.send(more.collect(), inbox.clone());
    assert!(is_confirmed(Duration::from_secs(20)));
}
