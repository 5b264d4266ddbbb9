use super::{Buffer, Checkpoint, Entries, POLICY};
use crate::{Host, Requester, TransactionSettings};
use hulse_cursor::EntryRanges;
use hulse_events::log::OpId;
use hulse_events::transactions::{CURSOR_NAME, TxnRequest, TxnResult};
use hulse_events::{LogError, LogRequest, SavedCursor};
use hulse_model::{Now, Position, TopicName};

/// Counts the requests to the log. Its time stands still.
struct Topic {
    name: TopicName,
    settings: TransactionSettings,
    log_requests: OpId,
}

impl hulse_checkpoint::Host for Topic {
    fn time(&self) -> Now {
        Now::default()
    }

    fn log(&mut self, _: impl FnOnce(OpId) -> LogRequest) -> OpId {
        self.log_requests += 1;
        self.log_requests
    }

    fn warn(&mut self, text: String) {
        panic!("{text}");
    }
}

impl Host for Topic {
    fn topic(&self) -> &TopicName {
        &self.name
    }

    fn settings(&self) -> &TransactionSettings {
        &self.settings
    }

    fn call(&mut self, _: TopicName, _: TxnRequest) -> OpId {
        panic!("there is no transaction");
    }

    fn reply(&mut self, _: Requester, _: TxnResult) {
        panic!("there is no request");
    }
}

#[test]
fn an_unload_starts_the_snapshot_that_replaces_a_refused_delta() {
    let mut topic = Topic {
        name: TopicName::parse("persistent://a/b/c").unwrap(),
        settings: TransactionSettings::default(),
        log_requests: 0,
    };
    let saved = SavedCursor {
        name: CURSOR_NAME.to_owned(),
        // Its size sets the pause.
        snapshot: vec![0; 6400].into(),
        deltas: Vec::new(),
        lost: None,
    };
    let ranges = EntryRanges::new(Vec::new());
    let checkpoint = Checkpoint::restored(&POLICY, &saved, Position::EARLIEST, &ranges);
    let mut buffer = Buffer::new(Entries::after(Position::EARLIEST), checkpoint);
    buffer.save();
    buffer.drive(&ranges, &mut topic);
    let refusal = Err(LogError::SnapshotNeeded("the bookies are full".to_owned()));
    buffer.on_saved(1, refusal, &mut topic).unwrap();
    buffer.drive(&ranges, &mut topic);
    assert!(!buffer.is_writing(), "the snapshot is paced");

    buffer.flush();
    buffer.drive(&ranges, &mut topic);
    assert!(buffer.is_writing());
}
