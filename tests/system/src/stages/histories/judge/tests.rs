use super::{LOST, STALLED, judge};
use crate::stages::histories::application::{Application, Kind};
use crate::stages::histories::library::Library;
use crate::stages::histories::record::{
    Digest, Entry, Event, History, Line, Location, Stored, WireAck,
};
use hulse_reference_model::MessageId;

/// Writes the record of one Java producer and one Java consumer.
struct Script {
    history: History,
    entries: u64,
}

fn content() -> Digest {
    Digest::new("0", b"payload")
}

impl Script {
    fn new(kind: Kind, messages: usize) -> Script {
        let mut application = Application::draw(1, &[Library::Java]);
        application.partitions = 0;
        application.subscriptions.truncate(1);
        let subscription = &mut application.subscriptions[0];
        subscription.kind = kind;
        subscription.is_cumulative = kind.is_ordered();
        subscription.has_transactions = kind.is_ordered();
        subscription.dead_letters = None;
        let mut script = Script {
            history: History {
                application,
                lines: Vec::new(),
            },
            entries: 0,
        };
        script.add(Event::StartConsumer {
            consumer: 0,
            subscription: 0,
            slot: 0,
        });
        for message in 0..messages {
            script.add(Event::Send {
                message,
                producer: 0,
                content: content(),
                transaction: None,
            });
        }
        script
    }

    fn add(&mut self, event: Event) {
        let ms = self.history.lines.len() as u64;
        self.history.lines.push(Line { ms, event });
    }

    /// An entry is stored, and reaches the consumer's library.
    fn pass(&mut self, messages: &[MessageId], chunk: usize, chunks: usize) -> Location {
        let entry = Entry {
            messages: messages.to_vec(),
            chunk,
            chunks,
            ..Entry::default()
        };
        let at = Location {
            partition: 0,
            position: (1, self.entries),
        };
        self.entries += 1;
        self.add(Event::WireSend {
            connection: 0,
            partition: 0,
            entry: entry.clone(),
        });
        self.add(Event::WireReceipt {
            position: Some(at.position),
            entry: entry.clone(),
        });
        if entry.is_last_chunk() {
            for &message in messages {
                self.add(Event::SendResult {
                    message,
                    error: None,
                });
            }
        }
        self.add(Event::WireMessage {
            consumer: 0,
            at,
            entry,
            ack_set: Vec::new(),
            redeliveries: 0,
            has_old_epoch: false,
        });
        at
    }

    fn process(&mut self, message: MessageId, at: Location, content: Digest) {
        let copy = Stored { message, at };
        self.add(Event::Received {
            consumer: 0,
            copy,
            content,
        });
        self.add(Event::Ack {
            consumer: 0,
            copies: vec![copy],
            transaction: None,
        });
    }

    fn process_in_transaction(&mut self, message: MessageId, at: Location, commits: bool) {
        let copy = Stored { message, at };
        let transaction = (0, message as u64);
        self.add(Event::Received {
            consumer: 0,
            copy,
            content: content(),
        });
        self.add(Event::Begun { transaction });
        self.add(Event::Ack {
            consumer: 0,
            copies: vec![copy],
            transaction: Some(transaction),
        });
        self.add(Event::WireAck(WireAck {
            consumer: 0,
            at,
            ack_set: Vec::new(),
            is_cumulative: true,
            transaction: Some(transaction),
        }));
        self.add(Event::End {
            transaction,
            commits,
        });
        self.add(Event::Ended {
            transaction,
            is_committed: Some(commits),
        });
    }

    /// The check, message and known cause of each finding, after a round trip through a file.
    fn findings(&mut self) -> Vec<(&'static str, MessageId, Option<&'static str>)> {
        self.add(Event::Finished);
        let file = tempfile::NamedTempFile::new().unwrap();
        self.history.save(file.path()).unwrap();
        let findings = judge(&History::load(file.path()).unwrap()).findings;
        findings
            .iter()
            .map(|finding| {
                (
                    finding.check,
                    finding.message.unwrap(),
                    finding.known.map(|known| known.name),
                )
            })
            .collect()
    }
}

#[test]
fn only_what_the_application_has_processed_is_done() {
    let mut script = Script::new(Kind::Shared, 3);
    let at = script.pass(&[0, 1, 2], 0, 1);
    script.process(0, at, content());
    script.add(Event::Leftover {
        subscription: 0,
        copy: Stored { message: 2, at },
    });
    assert_eq!(script.findings(), [(LOST, 1, None), (STALLED, 2, None)]);
}

#[test]
fn a_changed_payload_is_found() {
    let mut script = Script::new(Kind::Shared, 1);
    let at = script.pass(&[0], 0, 1);
    script.process(0, at, Digest::new("0", b"paylode"));
    assert_eq!(script.findings(), [("message changed", 0, None)]);
}

#[test]
fn interleaving_explains_no_loss() {
    let mut script = Script::new(Kind::Shared, 11);
    for message in 0..11 {
        script.pass(&[message], 0, 2);
    }
    for message in 0..11 {
        let at = script.pass(&[message], 1, 2);
        if message > 1 {
            script.process(message, at, content());
        }
    }
    assert_eq!(script.findings(), [(LOST, 0, None), (LOST, 1, None)]);
    assert_eq!(judge(&script.history).held, 11);
}

#[test]
fn an_abort_explains_no_loss() {
    let mut script = Script::new(Kind::Exclusive, 3);
    let single = script.pass(&[0], 0, 1);
    let batch = script.pass(&[1, 2], 0, 1);
    script.process_in_transaction(0, single, false);
    script.process_in_transaction(1, batch, false);
    script.process_in_transaction(2, batch, true);
    assert_eq!(script.findings(), [(LOST, 0, None), (LOST, 1, None)]);
}

#[test]
fn a_saved_record_must_be_whole() {
    let file = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let load = |history: &History| {
        history.save(&file).unwrap();
        History::load(&file)
            .map(drop)
            .map_err(|error| format!("{error:#}"))
    };
    let mut history = Script::new(Kind::Shared, 2).history;
    assert!(load(&history).unwrap_err().contains("cut off"));
    history.lines.push(Line {
        ms: 1000,
        event: Event::Finished,
    });
    assert_eq!(load(&history), Ok(()));
    history
        .lines
        .retain(|line| !matches!(line.event, Event::Send { message: 0, .. }));
    assert!(load(&history).unwrap_err().contains("in line "));
}

#[test]
fn a_send_that_never_returns_is_found() {
    assert_eq!(
        Script::new(Kind::Shared, 1).findings(),
        [("send failed", 0, None)]
    );
}
