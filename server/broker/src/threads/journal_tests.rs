use super::journal::{Journal, JournalSettings};
use super::shard_inbox::{BACKLOG_BYTES_MAX, ShardInbox};
use crate::counters::Counters;
use crate::supervisor::Supervisor;
use bytes::Bytes;
use hulse_bookie::{Bookie, BookieReply, BookieRequest};
use hulse_disk_log::LogSettings;
use hulse_shard::ShardInput;
use hulse_sim_io::SimDisk;
use hulse_sim_io::disk::OpKind;
use std::sync::Arc;

fn bookie(disk: &SimDisk) -> Bookie {
    let mut settings = LogSettings::new("log", [7; 16]);
    settings.segment_bytes = 64 * 1024;
    Bookie::open(Arc::new(disk.clone()), settings).unwrap()
}

fn journal_settings(reader_threads: u32) -> JournalSettings {
    JournalSettings {
        reader_threads,
        compaction_bytes_per_second: u64::MAX,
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

/// Waits for `count` replies.
fn replies(inbox: &ShardInbox, count: usize) -> Vec<BookieReply> {
    let mut inputs = Vec::new();
    while inputs.len() < count {
        inbox.wait(|| false);
        inbox.take(&mut inputs, false);
    }
    inputs
        .into_iter()
        .map(|input| match input {
            ShardInput::Bookie(reply) => reply,
            other => panic!("not a bookie's reply: {other:?}"),
        })
        .collect()
}

#[test]
fn each_shard_gets_its_own_replies() {
    let journal = Journal::start(
        &Supervisor::default(),
        bookie(&SimDisk::new()),
        journal_settings(2),
        Arc::default(),
        || {},
    )
    .unwrap();
    let inboxes: Vec<Arc<ShardInbox>> = (0..3).map(|_| Arc::default()).collect();
    for entry in 0..50 {
        for (inbox, ledger) in inboxes.iter().zip(10..) {
            let request = BookieRequest::LastEntry {
                op_id: entry as u64,
                ledger,
                is_new: false,
            };
            journal
                .handle()
                .send(vec![append(ledger, entry), request], inbox);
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
        journal.handle().send(vec![read], inbox);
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

/// A shard with no pending writes gets no reply, so nothing would wake it.
#[test]
fn journal_backlog_pauses_only_contributing_shards() {
    let (busy, quiet) = (ShardInbox::default(), ShardInbox::default());
    busy.add_journal_bytes(BACKLOG_BYTES_MAX + 1);
    assert!(!busy.accepts_commands(BACKLOG_BYTES_MAX + 1));
    assert!(quiet.accepts_commands(BACKLOG_BYTES_MAX + 1));
    busy.sub_journal_bytes(BACKLOG_BYTES_MAX + 1);
    assert!(busy.accepts_commands(BACKLOG_BYTES_MAX + 1));
}

#[test]
fn backlog_is_decremented_before_the_reply() {
    let journal = Journal::start(
        &Supervisor::default(),
        bookie(&SimDisk::new()),
        journal_settings(1),
        Arc::default(),
        || {},
    )
    .unwrap();
    let inbox: Arc<ShardInbox> = Arc::default();
    journal.handle().send(vec![append(1, 0)], &inbox);
    replies(&inbox, 1);
    assert!(inbox.accepts_commands(u64::MAX));
    journal.close();
}

#[test]
fn close_writes_queued_appends() {
    let disk = SimDisk::new();
    let journal = Journal::start(
        &Supervisor::default(),
        bookie(&disk),
        journal_settings(1),
        Arc::default(),
        || {},
    )
    .unwrap();
    let inbox: Arc<ShardInbox> = Arc::default();
    for entry in 0..20 {
        journal.handle().send(vec![append(1, entry)], &inbox);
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
        Arc::<Counters>::default(),
        || {},
    )
    .unwrap();
    let inbox: Arc<ShardInbox> = Arc::default();
    journal.handle().send(vec![append(1, 0)], &inbox);
    assert!(matches!(
        replies(&inbox, 1)[0],
        BookieReply::Appended { result: Ok(()), .. }
    ));
    disk.inject(Box::new(|op| {
        let is_sync = op.kind == OpKind::Sync && op.path.ends_with(".seg");
        is_sync.then(|| std::io::Error::other("injected sync failure"))
    }));
    journal.handle().send(vec![append(1, 1)], &inbox);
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
