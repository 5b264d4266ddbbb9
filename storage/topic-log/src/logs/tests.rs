//! Checks the exact requests sent to the stores.

mod demand;
mod offload;

use crate::{Effect, Settings, Stats, TopicLogs};
use bytes::Bytes;
use hulse_events::{LogError, LogReply, LogRequest, StoredEntry};
use hulse_ledger_store::{Entry, LedgerError, LedgerReply, LedgerRequest};
use hulse_metadata_store::{MetadataReply, MetadataRequest, Stat};
use hulse_model::{Now, Position, TopicName};

struct Fixture {
    logs: TopicLogs,
    topic: TopicName,
    effects: Vec<Effect>,
}

impl Fixture {
    fn new(settings: Settings) -> Fixture {
        let topic = TopicName::parse("t").expect("a name");
        Fixture {
            logs: TopicLogs::new(settings),
            topic,
            effects: Vec::new(),
        }
    }

    /// A fixture with an open log whose ledger 5 holds `entries` freshly appended entries.
    fn with_entries(settings: Settings, entries: i64) -> Fixture {
        let mut fixture = Fixture::new(settings);
        fixture.send(LogRequest::Open { create: true });
        fixture.serve_metadata();
        for entry in 0..entries {
            fixture.append(entry);
            fixture.serve_metadata();
            fixture.ledger(LedgerReply::Appended {
                ledger: 5,
                entry,
                result: Ok(()),
            });
        }
        fixture.effects.clear();
        fixture
    }

    fn send(&mut self, request: LogRequest) -> Vec<Effect> {
        self.logs
            .handle_request(Now::at_millis(9), &self.topic, request, &mut self.effects);
        self.effects.clone()
    }

    fn append(&mut self, entry: i64) -> Vec<Effect> {
        let body = Bytes::from(format!("m{entry}"));
        self.send(LogRequest::Append {
            op_id: entry as u64,
            body,
            messages: 1,
            deliver_at_ms: None,
        })
    }

    fn ledger(&mut self, reply: LedgerReply) -> Vec<Effect> {
        self.effects.clear();
        self.logs
            .handle_ledger(Now::at_millis(9), reply, &mut self.effects);
        self.effects.clone()
    }

    fn read(&mut self, from: i64, entries_max: u32) -> Vec<Effect> {
        self.effects.clear();
        let (from, until) = (at(from), Position::LATEST);
        self.send(LogRequest::Read {
            op_id: 77,
            from,
            until,
            entries_max,
            bytes_max: 1000,
        })
    }

    /// Completes all metadata requests successfully and creates ledger 5. Returns the other effects.
    fn serve_metadata(&mut self) -> Vec<Effect> {
        let mut others = Vec::new();
        let stat = Stat {
            incarnation: 0,
            version: 0,
            created_ms: 0,
            modified_ms: 0,
            ephemeral: false,
        };
        while !self.effects.is_empty() {
            for effect in std::mem::take(&mut self.effects) {
                let effect = match effect {
                    Effect::Metadata(MetadataRequest::OnlyIf { change, .. }) => {
                        Effect::Metadata(*change)
                    }
                    other => other,
                };
                let reply = match effect {
                    Effect::Metadata(MetadataRequest::Get { op_id, path }) => {
                        let found = path
                            .starts_with("/admin/policies")
                            .then(|| (Bytes::from_static(b"{}"), stat));
                        MetadataReply::Got {
                            op_id,
                            path,
                            result: Ok(found),
                        }
                    }
                    Effect::Metadata(MetadataRequest::Put { op_id, path, .. }) => {
                        MetadataReply::Put {
                            op_id,
                            result: Ok((path, stat)),
                        }
                    }
                    Effect::Ledger(LedgerRequest::Create { op_id, .. }) => {
                        let reply = LedgerReply::Created {
                            op_id,
                            result: Ok(5),
                        };
                        self.logs
                            .handle_ledger(Now::at_millis(9), reply, &mut self.effects);
                        continue;
                    }
                    other => {
                        others.push(other);
                        continue;
                    }
                };
                self.logs
                    .handle_metadata(Now::at_millis(9), reply, &mut self.effects);
            }
        }
        others
    }
}

fn at(entry: i64) -> Position {
    Position::new(5, entry)
}

fn stored(entry: i64) -> StoredEntry {
    StoredEntry {
        position: at(entry),
        body: Bytes::from(format!("m{entry}")),
    }
}

fn uncached() -> Settings {
    Settings {
        cache_bytes: 0,
        ..Settings::default()
    }
}

fn requested_read(effects: &[Effect]) -> (u64, i64, i64) {
    match effects {
        [
            Effect::Ledger(LedgerRequest::Read {
                op_id,
                ledger: 5,
                first,
                last,
                ..
            }),
        ] => (*op_id, *first, *last),
        other => panic!("one read of the ledger: {other:?}"),
    }
}

#[test]
fn an_append_is_one_request_and_one_reply() {
    let mut fixture = Fixture::with_entries(Settings::default(), 2);
    let effects = fixture.append(2);
    let body = Bytes::from_static(b"m2");
    let expected = LedgerRequest::Append {
        ledger: 5,
        entry: 2,
        last_confirmed: 1,
        length: 6,
        body,
    };
    assert_eq!(effects, [Effect::Ledger(expected)]);
    let effects = fixture.ledger(LedgerReply::Appended {
        ledger: 5,
        entry: 2,
        result: Ok(()),
    });
    let reply = LogReply::Stored {
        op_id: 2,
        position: at(2),
    };
    assert_eq!(effects, [Effect::Reply(fixture.topic.clone(), reply)]);
}

#[test]
fn the_tail_is_read_without_storage() {
    let mut fixture = Fixture::with_entries(Settings::default(), 4);
    let effects = fixture.read(1, 2);
    let reply = LogReply::Read {
        op_id: 77,
        result: Ok(vec![stored(1), stored(2)]),
        damaged: vec![],
    };
    assert_eq!(effects, [Effect::Reply(fixture.topic.clone(), reply)]);
    let stats = fixture.logs.stats();
    assert_eq!(
        (
            stats.cache_hits,
            stats.cache_misses,
            stats.logs,
            stats.ledgers_open
        ),
        (2, 0, 1, 1)
    );
    assert!(stats.cache_bytes > 0);
}

#[test]
fn an_unconfirmed_entry_is_not_readable() {
    let mut fixture = Fixture::with_entries(Settings::default(), 1);
    fixture.append(1);
    let effects = fixture.read(1, 5);
    let reply = LogReply::Read {
        op_id: 77,
        result: Ok(vec![]),
        damaged: vec![],
    };
    assert_eq!(effects, [Effect::Reply(fixture.topic.clone(), reply)]);
}

#[test]
fn a_storage_read_fetches_one_range_and_caches_it() {
    let mut fixture = Fixture::with_entries(
        Settings {
            cache_bytes: 4 * 130,
            ..Settings::default()
        },
        8,
    );
    let (op_id, first, last) = requested_read(&fixture.read(0, 2));
    assert_eq!((first, last), (0, 1));
    assert_eq!(op_id >> 63, 0, "bit 63 is reserved for the bookie");
    let entries = vec![Entry {
        entry: 0,
        body: Bytes::from_static(b"m0"),
    }];
    let result = Ok(entries);
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first: 0,
        result,
    });
    let reply = LogReply::Read {
        op_id: 77,
        result: Ok(vec![stored(0)]),
        damaged: vec![],
    };
    assert_eq!(
        effects,
        [Effect::Reply(fixture.topic.clone(), reply.clone())]
    );
    assert_eq!(
        fixture.read(0, 1),
        [Effect::Reply(fixture.topic.clone(), reply)]
    );
}

fn skipping() -> Settings {
    let mut settings = uncached();
    settings.managed_ledger.skip_missing_entries = true;
    settings
}

#[test]
fn with_auto_skip_a_read_skips_damaged_entries() {
    let mut fixture = Fixture::with_entries(skipping(), 6);
    let (op_id, ..) = requested_read(&fixture.read(1, 4));
    let damaged = |entry| Err(LedgerError::Corrupt(5, entry, "flipped".to_owned()));
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first: 1,
        result: damaged(1),
    });
    let (op_id, first, last) = requested_read(&effects);
    assert_eq!((first, last), (2, 4));
    let result = Ok(vec![Entry {
        entry: 2,
        body: Bytes::from_static(b"m2"),
    }]);
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first: 2,
        result,
    });
    let reply = LogReply::Read {
        op_id: 77,
        result: Ok(vec![stored(2)]),
        damaged: vec![at(1)],
    };
    assert_eq!(effects, [Effect::Reply(fixture.topic.clone(), reply)]);
}

#[test]
fn read_at_fetches_ranges_and_skips_damaged_entries() {
    let mut fixture = Fixture::with_entries(skipping(), 8);
    let positions = [0, 1, 2, 5, 6].map(at).to_vec();
    let effects = fixture.send(LogRequest::ReadAt {
        op_id: 77,
        positions,
    });
    let (op_id, first, last) = requested_read(&effects);
    assert_eq!((first, last), (0, 2));
    let result = Err(LedgerError::Corrupt(5, 0, "flipped".to_owned()));
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first: 0,
        result,
    });
    let (op_id, first, last) = requested_read(&effects);
    assert_eq!((first, last), (1, 2));
    let entry = |entry: i64| Entry {
        entry,
        body: Bytes::from(format!("m{entry}")),
    };
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first,
        result: Ok(vec![entry(1)]),
    });
    let (op_id, first, last) = requested_read(&effects);
    assert_eq!(
        (first, last),
        (2, 2),
        "entries that the store omitted are requested again"
    );
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first,
        result: Ok(vec![entry(2)]),
    });
    let (op_id, first, _) = requested_read(&effects);
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first,
        result: Ok(vec![entry(5), entry(6)]),
    });
    let result = Ok([1, 2, 5, 6].map(stored).to_vec());
    let reply = LogReply::Read {
        op_id: 77,
        result,
        damaged: vec![at(0)],
    };
    assert_eq!(effects, [Effect::Reply(fixture.topic.clone(), reply)]);
}

#[test]
fn missing_and_corrupt_entries_fail_the_read() {
    for error in [
        LedgerError::NoSuchLedger(5),
        LedgerError::NoSuchEntry(5, 0),
        LedgerError::Corrupt(5, 0, "flipped".to_owned()),
    ] {
        let mut fixture = Fixture::with_entries(uncached(), 3);
        let (op_id, first, _) = requested_read(&fixture.read(0, 2));
        let effects = fixture.ledger(LedgerReply::Read {
            op_id,
            ledger: 5,
            first,
            result: Err(error),
        });
        let [
            Effect::Reply(
                _,
                LogReply::Read {
                    result: Err(LogError::Damaged(text)),
                    damaged,
                    ..
                },
            ),
        ] = &effects[..]
        else {
            panic!("{effects:?}");
        };
        assert!(text.contains("autoSkipNonRecoverableData"), "{text}");
        assert_eq!(damaged, &[]);
    }
}

#[test]
fn an_entry_without_an_intact_copy_is_skipped_only_with_auto_skip_and_not_after_a_restore() {
    for (settings, is_restored, is_skipped) in [
        (uncached(), false, false),
        (skipping(), true, false),
        (skipping(), false, true),
    ] {
        let mut fixture = Fixture::with_entries(settings, 1);
        let policies = hulse_events::Policies {
            is_restored,
            ..Default::default()
        };
        let scope = crate::RetentionScope::Topic(fixture.topic.base());
        (fixture.logs).set_policies(Now::at_millis(9), scope, &policies, &mut Vec::new());
        let (op_id, first, _) = requested_read(&fixture.read(0, 1));
        let effects = fixture.ledger(LedgerReply::Read {
            op_id,
            ledger: 5,
            first,
            result: Err(LedgerError::NoIntactCopy(5, 0, "I/O error".to_owned())),
        });
        let [
            Effect::Reply(
                _,
                LogReply::Read {
                    result, damaged, ..
                },
            ),
        ] = &effects[..]
        else {
            panic!("{effects:?}");
        };
        assert_eq!(damaged.len(), usize::from(is_skipped));
        match result {
            Ok(entries) => assert!(is_skipped && entries.is_empty()),
            Err(error) => {
                let text = error.to_string();
                assert!(!is_skipped && text.contains("autoSkip"), "{text}");
                assert_eq!(text.contains("finish-restore"), is_restored, "{text}");
            }
        }
    }
}

#[test]
fn a_ledger_that_a_failed_write_has_left_is_deleted_by_the_next_opening() {
    let mut fixture = Fixture::with_entries(uncached(), 0);
    let effects = fixture.append(0);
    let Some(Effect::Ledger(LedgerRequest::Create { op_id, .. })) = effects.first() else {
        panic!("{effects:?}");
    };
    let (op_id, result) = (*op_id, Ok(4));
    fixture.ledger(LedgerReply::Created { op_id, result });
    (fixture.logs).abandon(Now::at_millis(9), |_| true, &mut Vec::new());

    fixture.effects.clear();
    fixture.send(LogRequest::Open { create: true });
    let others = fixture.serve_metadata();
    let is_deletion = |effect: &Effect| {
        matches!(
            effect,
            Effect::Ledger(LedgerRequest::Delete { ledger: 4, .. })
        )
    };
    assert!(others.iter().any(is_deletion), "{others:?}");
}

#[test]
fn with_auto_skip_a_missing_ledger_is_reported_as_damaged() {
    let mut fixture = Fixture::with_entries(skipping(), 3);
    let (op_id, first, _) = requested_read(&fixture.read(0, 2));
    let result = Err(LedgerError::NoSuchLedger(5));
    let effects = fixture.ledger(LedgerReply::Read {
        op_id,
        ledger: 5,
        first,
        result,
    });
    let reply = LogReply::Read {
        op_id: 77,
        result: Ok(vec![]),
        damaged: vec![at(0), at(1)],
    };
    assert_eq!(effects, [Effect::Reply(fixture.topic.clone(), reply)]);
}

#[test]
fn unexpected_entries_from_storage_are_an_error() {
    let mut fixture = Fixture::with_entries(uncached(), 3);
    for wrong in [
        vec![],
        vec![Entry {
            entry: 2,
            body: Bytes::new(),
        }],
    ] {
        let (op_id, first, _) = requested_read(&fixture.read(0, 2));
        let effects = fixture.ledger(LedgerReply::Read {
            op_id,
            ledger: 5,
            first,
            result: Ok(wrong),
        });
        assert!(matches!(
            effects.as_slice(),
            [Effect::Reply(
                _,
                LogReply::Read {
                    result: Err(LogError::Io(_)),
                    ..
                }
            )]
        ));
    }
}

#[test]
fn a_fenced_log_fails_its_reads() {
    let mut fixture = Fixture::with_entries(uncached(), 3);
    fixture.read(0, 2);
    fixture.append(3);
    let result = Err(LedgerError::Fenced(5));
    let effects = fixture.ledger(LedgerReply::Appended {
        ledger: 5,
        entry: 3,
        result,
    });
    let replies: Vec<&LogReply> = effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Reply(_, reply) => Some(reply),
            _ => None,
        })
        .collect();
    assert!(
        matches!(
            replies.as_slice(),
            [
                LogReply::NotStored { op_id: 3, .. },
                LogReply::Read {
                    op_id: 77,
                    result: Err(LogError::Fenced(_)),
                    ..
                },
                LogReply::Lost { .. },
            ]
        ),
        "{replies:?}"
    );
    assert_eq!(
        fixture.logs.stats(),
        Stats {
            cache_misses: 1,
            ..Stats::default()
        }
    );
}

#[test]
fn partition_metadata_errors_name_the_path() {
    let stat = Stat {
        incarnation: 0,
        version: 0,
        created_ms: 0,
        modified_ms: 0,
        ephemeral: false,
    };
    for (value, expected) in [
        (&b"{\"partitions\":3,\"deleted\":true}"[..], Ok(None)),
        (b"{\"partitions\":3}", Ok(Some(3))),
        (
            b"{\"partitions\":-3}",
            Err("/admin/partitioned-topics/public/default/persistent/t"),
        ),
        (
            b"\xff",
            Err("/admin/partitioned-topics/public/default/persistent/t"),
        ),
    ] {
        let mut fixture = Fixture::new(Settings::default());
        let mut effects = Vec::new();
        for effect in fixture.send(LogRequest::Find { op_id: 1 }) {
            let Effect::Metadata(MetadataRequest::Get { op_id, path }) = effect else {
                panic!("{effect:?}")
            };
            let found = path
                .contains("partitioned")
                .then(|| (Bytes::copy_from_slice(value), stat));
            let reply = MetadataReply::Got {
                op_id,
                path,
                result: Ok(found),
            };
            fixture
                .logs
                .handle_metadata(Now::at_millis(9), reply, &mut effects);
        }
        let [Effect::Reply(_, LogReply::Found { op_id: 1, result })] = effects.as_slice() else {
            panic!("{effects:?}")
        };
        match (result, expected) {
            (Ok(existence), Ok(partitions)) => assert_eq!(existence.partitions, partitions),
            (Err(LogError::Damaged(text)), Err(path)) => assert!(text.starts_with(path), "{text}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn replies_with_unknown_ids_are_ignored() {
    let mut fixture = Fixture::with_entries(Settings::default(), 1);
    for op_id in [
        0,
        1 << 31,
        7 << 32,
        (1 << 32) | 12345,
        (1 << 32) | (1 << 31) | 9,
    ] {
        let result = Ok(vec![]);
        assert_eq!(
            fixture.ledger(LedgerReply::Read {
                op_id,
                ledger: 5,
                first: 0,
                result
            }),
            []
        );
        let effects = fixture.ledger(LedgerReply::Created {
            op_id,
            result: Ok(3),
        });
        // A ledger created for a closed log would otherwise never be deleted.
        let is_orphan = op_id >> 32 != 1;
        let deletions = effects.iter().filter(|effect| {
            matches!(
                effect,
                Effect::Ledger(LedgerRequest::Delete { ledger: 3, .. })
            )
        });
        assert_eq!(
            deletions.count(),
            usize::from(is_orphan),
            "{op_id:x}: {effects:?}"
        );
        assert_eq!(effects.len(), usize::from(is_orphan));
        fixture.logs.handle_metadata(
            Now::at_millis(9),
            MetadataReply::SessionLost,
            &mut fixture.effects,
        );
    }
    assert_eq!(
        fixture.ledger(LedgerReply::Appended {
            ledger: 99,
            entry: 0,
            result: Ok(())
        }),
        []
    );
}

/// The partition count that `Find` reports for this partitioned topic metadata.
fn partitions_of(name: &str, value: &'static [u8]) -> Option<u32> {
    let stat = Stat {
        incarnation: 0,
        version: 0,
        created_ms: 0,
        modified_ms: 0,
        ephemeral: false,
    };
    let paths = crate::find::paths(&TopicName::parse(name).unwrap());
    let mut find = crate::find::Find::new(TopicName::parse(name).unwrap(), 1, false);
    assert_eq!(
        paths[1],
        "/admin/partitioned-topics/public/default/persistent/t"
    );
    let _ = find.handle_reply(0, &paths[0], Ok(None));
    let _ = find.handle_reply(1, &paths[1], Ok(Some((Bytes::from_static(value), stat))));
    match find.handle_reply(2, &paths[2], Ok(None)) {
        Some(LogReply::Found { result, .. }) => result.unwrap().partitions,
        other => panic!("{other:?}"),
    }
}

#[test]
fn find_reports_the_partition_count_unless_deleted() {
    let (whole, part) = (
        "persistent://public/default/t",
        "persistent://public/default/t-partition-2",
    );
    let (live, deleting) = (
        b"{\"partitions\":3}".as_slice(),
        b"{\"partitions\":3,\"deleted\":true}".as_slice(),
    );
    assert_eq!(partitions_of(part, live), Some(3));
    assert_eq!(partitions_of(part, deleting), None);
    assert_eq!(partitions_of(whole, live), Some(3));
    assert_eq!(partitions_of(whole, deleting), None);
}

#[test]
fn the_indexes_of_failed_appends_are_used_again() {
    let mut settings = Settings::default();
    settings.managed_ledger.entry_metadata.has_index = true;
    let mut fixture = Fixture::with_entries(settings, 2);
    fixture.append(2);
    let indexes = |effects: Vec<Effect>| {
        Vec::from_iter(effects.iter().filter_map(|effect| match effect {
            // The magic, the length and the field's tag precede it.
            Effect::Ledger(LedgerRequest::Append { body, .. }) => Some(body[7]),
            _ => None,
        }))
    };
    assert_eq!(indexes(fixture.append(3)), [2, 3]);
    for entry in [2, 3] {
        let result = Err(LedgerError::Io("failed".to_owned()));
        fixture.ledger(LedgerReply::Appended {
            ledger: 5,
            entry,
            result,
        });
    }
    fixture.append(4);
    let log = fixture.logs.logs.values().next().unwrap();
    assert_eq!(Vec::from_iter(log.bodies.iter().map(|body| body[7])), [2]);
}
