//! Runs rounds against a log in memory. The expected results are Apache Pulsar 4.0's, except where
//! `docs/use/compaction.md` lists a difference.

use crate::key_table::{KeyTable, Name};
use crate::{
    BlockError, BlockSearch, CompactionSettings, Log, Outcome, Record, Round, TombstoneRetention,
    decode_block,
};
use bytes::Bytes;
use hulse_events::compaction::{CompactedLedger, CompactionRequest};
use hulse_events::{LogReply, LogRequest, StoredEntry};
use hulse_model::{Instant, Position, WallTime};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::batch::{BatchBuilder, BatchIter};
use hulse_pulsar_wire::compression::{compress, decompress};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::{
    CompressionType, EncryptionKeys, MessageMetadata, SingleMessageMetadata,
};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

#[derive(Default)]
struct Fixture {
    settings: CompactionSettings,
    retention: TombstoneRetention,
    entries: BTreeMap<Position, Bytes>,
    damaged: Vec<Position>,
    compacted: Option<CompactedLedger>,
    blocks: Vec<Bytes>,
    written: Vec<Bytes>,
    requests: VecDeque<LogRequest>,
    now: Instant,
    last_op_id: u64,
    rounds: u32,
    timeouts: u32,
}

impl Log for Fixture {
    fn now(&self) -> Instant {
        self.now
    }

    fn send(&mut self, build: impl FnOnce(u64) -> LogRequest) -> u64 {
        self.last_op_id += 1;
        self.requests.push_back(build(self.last_op_id));
        self.last_op_id
    }
}

impl Fixture {
    fn with(entries: impl IntoIterator<Item = Bytes>) -> Fixture {
        let mut fixture = Fixture::default();
        fixture.publish(entries);
        fixture
    }

    fn publish(&mut self, entries: impl IntoIterator<Item = Bytes>) {
        for entry in entries {
            self.entries.insert(self.last().after(), entry);
        }
    }

    fn last(&self) -> Position {
        let last = self.entries.keys().next_back();
        last.copied().unwrap_or(Position::new(1, -1))
    }

    fn start(&mut self) -> Round {
        let (previous, until) = (self.compacted, self.last());
        Round::start(previous, until, self.settings, self.retention, self)
    }

    /// Gives the round one input.
    fn step(&mut self, round: &mut Round) -> Option<Outcome> {
        let Some(request) = self.requests.pop_front() else {
            self.now = round.next_deadline().expect("the round is not stuck");
            self.timeouts += 1;
            return round.handle_timeout(self);
        };
        let reply = self.serve(request);
        round
            .awaits(&reply)
            .then(|| round.handle_reply(reply, self))?
    }

    fn finish(&mut self, mut round: Round) -> Result<(), String> {
        self.rounds += 1;
        loop {
            match self.step(&mut round) {
                None => {}
                Some(Outcome::Failed(reason)) => return Err(reason),
                Some(Outcome::Committed(compacted)) => {
                    self.compacted = Some(compacted);
                    return Ok(());
                }
            }
        }
    }

    fn try_compact(&mut self) -> Result<(), String> {
        while self.compacted.map(|it| it.summary.horizon) != Some(self.last()) {
            let round = self.start();
            self.finish(round)?;
        }
        Ok(())
    }

    fn compact(&mut self) -> Vec<String> {
        self.try_compact().unwrap();
        self.records().iter().flat_map(describe).collect()
    }

    /// What a new consumer receives.
    fn records(&self) -> Vec<Record> {
        let stored = self.stored_records().into_iter();
        stored.filter_map(Record::without_tombstones).collect()
    }

    fn stored_records(&self) -> Vec<Record> {
        let blocks = self.blocks.iter().cloned();
        blocks.flat_map(|it| decode_block(it).unwrap()).collect()
    }

    fn last_message(&self) -> Option<(i64, Option<u32>)> {
        let last = self.compacted?.summary.last?;
        Some((last.position.entry, last.batch_index))
    }

    fn serve(&mut self, request: LogRequest) -> LogReply {
        let op_id = match request {
            LogRequest::Read {
                op_id,
                from,
                until,
                entries_max,
                ..
            } => {
                let range = self.entries.range(from..=until).take(entries_max as usize);
                let entries = range.map(|(position, body)| StoredEntry {
                    position: *position,
                    body: body.clone(),
                });
                let (damaged, entries): (Vec<_>, _) =
                    entries.partition(|entry| self.damaged.contains(&entry.position));
                return LogReply::Read {
                    op_id,
                    result: Ok(entries),
                    damaged: damaged.iter().map(|entry| entry.position).collect(),
                };
            }
            LogRequest::ReadBlock { op_id, block, .. } => {
                let result = Ok(self.blocks[block as usize].clone());
                return LogReply::BlockRead { op_id, result };
            }
            LogRequest::Compaction(CompactionRequest::Create { op_id }) => {
                self.written.clear();
                op_id
            }
            LogRequest::Compaction(CompactionRequest::Append { op_id, block }) => {
                self.written.push(block);
                op_id
            }
            LogRequest::Compaction(CompactionRequest::Commit { op_id, summary }) => {
                assert_eq!(summary.blocks as usize, self.written.len());
                self.blocks = std::mem::take(&mut self.written);
                op_id
            }
            other => panic!("{other:?}"),
        };
        let result = Ok(9);
        LogReply::Compaction { op_id, result }
    }
}

/// The messages of a record as a client decodes them: `entry[.index] key=value`.
fn describe(record: &Record) -> Vec<String> {
    let headers = EntryHeaders::parse(&record.body).unwrap();
    headers.verify_checksum().unwrap();
    let metadata = MessageMetadata::decode(headers.metadata).unwrap();
    let entry = record.position.entry;
    let text = |id: String, key: &str, value: &[u8]| {
        format!("{id} {key}={}", String::from_utf8_lossy(value))
    };
    let is_readable = metadata.encryption_keys.is_empty() && headers.payload != b"?";
    let Some(count) = metadata.num_messages_in_batch.filter(|_| is_readable) else {
        let key = metadata.partition_key();
        return vec![text(entry.to_string(), key, headers.payload)];
    };
    let size = metadata.uncompressed_size() as usize;
    let plain = decompress(metadata.compression(), headers.payload, size).unwrap();
    assert_eq!(plain.len(), size);
    let messages = (0..).zip(BatchIter::new(plain.into(), count as u32));
    let kept = messages.filter_map(|(index, message)| {
        let message = message.unwrap();
        let is_kept = record.kept.as_ref().is_none_or(|kept| kept.contains(index));
        assert_eq!(message.metadata.compacted_out(), !is_kept);
        let key = message.metadata.partition_key();
        is_kept.then(|| text(format!("{entry}.{index}"), key, &message.payload))
    });
    kept.collect()
}

fn metadata() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..MessageMetadata::default()
    }
}

/// Splits `key=value`. An empty key means none.
fn split(message: &str) -> (Option<String>, &[u8]) {
    let (key, value) = message.split_once('=').unwrap();
    ((!key.is_empty()).then(|| key.to_owned()), value.as_bytes())
}

fn single_with(message: &str, adjust: impl FnOnce(&mut MessageMetadata)) -> Bytes {
    let (partition_key, value) = split(message);
    let mut metadata = MessageMetadata {
        partition_key,
        ..metadata()
    };
    adjust(&mut metadata);
    encode_entry(&metadata, value)
}

fn single(message: &str) -> Bytes {
    single_with(message, |_| {})
}

fn batch(codec: CompressionType, messages: &[impl AsRef<str>]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (partition_key, value) in messages.iter().map(|message| split(message.as_ref())) {
        let metadata = SingleMessageMetadata {
            partition_key,
            ..SingleMessageMetadata::default()
        };
        builder.push(metadata, value);
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(messages.len() as i32),
        uncompressed_size: Some(builder.size_bytes() as u32),
        compression: Some(codec as i32),
        ..metadata()
    };
    encode_entry(&metadata, &compress(codec, &builder.finish()).unwrap())
}

fn encrypted(message: &str, size: Option<u32>, batch_size: Option<i32>) -> Bytes {
    single_with(message, |metadata| {
        metadata.encryption_keys = vec![EncryptionKeys {
            key: Some("k".to_owned()),
            value: Some(Default::default()),
            ..EncryptionKeys::default()
        }];
        metadata.uncompressed_size = size;
        metadata.num_messages_in_batch = batch_size;
    })
}

fn chunk(message: &str, uuid: &str, id: i32, count: i32) -> Bytes {
    single_with(message, |metadata| {
        metadata.uuid = Some(uuid.to_owned());
        metadata.chunk_id = Some(id);
        metadata.num_chunks_from_msg = Some(count);
    })
}

#[test]
fn keeps_the_latest_value_of_each_key_across_compactions() {
    let mut fixture = Fixture::with(["a=1", "b=1", "c=1", "a=2", "=x", "c="].map(single));
    assert_eq!(fixture.compact(), ["1 b=1", "3 a=2"]);
    assert_eq!(fixture.last_message(), Some((3, None)));
    fixture.publish(["c=2", "b="].map(single));
    assert_eq!(fixture.compact(), ["3 a=2", "6 c=2"]);
    let null = single_with("c=x", |metadata| metadata.null_value = Some(true));
    let marker = single_with("d=x", |metadata| metadata.marker_type = Some(10));
    fixture.publish([single("a="), null, marker]);
    assert_eq!(fixture.compact(), [""; 0]);
    assert_eq!(fixture.last_message(), None);
}

#[test]
fn keyless_messages_follow_the_setting() {
    let keyless = batch(CompressionType::None, &["=y", "a=1", "a=2"]);
    let mut fixture = Fixture::with([single("=x"), keyless, chunk("=1", "u", 0, 2)]);
    fixture.publish([chunk("=2", "u", 1, 2)]);
    fixture.settings.retain_null_keys = true;
    let all = ["0 =x", "1.0 =y", "1.2 a=2", "2 =1", "3 =2"];
    assert_eq!(fixture.compact(), all);
    fixture.settings.retain_null_keys = false;
    fixture.publish([single("=z")]);
    assert_eq!(fixture.compact(), ["1.2 a=2"]);
}

#[test]
fn batches_keep_their_indexes_and_codec() {
    for codec in (0..5).map(|codec| CompressionType::try_from(codec).unwrap()) {
        let whole = batch(codec, &["x=1", "y=1"]);
        let mut fixture = Fixture::with([
            whole.clone(),
            batch(codec, &["a=1", "b=1"]),
            batch(codec, &["a=2", "b=2", "c=1", "a=3", "d=1", "d="]),
        ]);
        let kept = ["0.0 x=1", "0.1 y=1", "2.1 b=2", "2.2 c=1", "2.3 a=3"];
        assert_eq!(fixture.compact(), kept, "{codec:?}");
        assert_eq!(fixture.records()[0].body, whole);
        assert_eq!(fixture.last_message(), Some((2, Some(3))));
        fixture.publish(["a=", "x="].map(single));
        assert_eq!(fixture.compact(), ["0.1 y=1", "2.1 b=2", "2.2 c=1"]);
        assert_eq!(fixture.last_message(), Some((2, Some(2))));
        let body = &fixture.records()[1].body;
        let metadata = MessageMetadata::decode(EntryHeaders::parse(body).unwrap().metadata);
        assert_eq!(metadata.unwrap().compression(), codec);
    }
}

#[test]
fn encoded_tombstones_are_recognized_by_their_stated_size() {
    let compressed = single_with("c=frame", |metadata| {
        metadata.compression = Some(CompressionType::Zstd as i32);
        metadata.uncompressed_size = Some(0);
    });
    let mut fixture = Fixture::with([
        encrypted("a=old", Some(3), None),
        encrypted("a=tag", Some(0), None),
        encrypted("b=old", Some(3), Some(1)),
        encrypted("b=new", None, None),
        single("c=1"),
        compressed,
        single_with("d=1", |metadata| metadata.uncompressed_size = Some(0)),
    ]);
    assert_eq!(fixture.compact(), ["3 b=new", "6 d=1"]);
}

#[test]
fn unreadable_batches_stay_and_so_do_later_tombstones() {
    let malformed = single_with("=?", |metadata| metadata.num_messages_in_batch = Some(2));
    for opaque in [encrypted("=?", Some(9), Some(2)), malformed] {
        let mut fixture = Fixture::with([single("z="), opaque, single("a=1"), single("a=")]);
        assert_eq!(fixture.compact(), ["1 =?", "3 a="]);
        fixture.publish([single("a=2")]);
        assert_eq!(fixture.compact(), ["1 =?", "4 a=2"]);
    }
    let mut fixture = Fixture::with([encrypted("a=?", Some(9), Some(2)), single("a=1")]);
    assert_eq!(
        fixture.compact(),
        ["0 a=?", "1 a=1"],
        "it has other keys too"
    );
}

#[test]
fn chunks_stay_together_also_across_the_horizon() {
    let mut fixture = Fixture::with([
        chunk("a=o0", "old", 0, 2),
        chunk("a=n0", "new", 0, 2),
        chunk("a=o1", "old", 1, 2),
        chunk("a=n1", "new", 1, 2),
        chunk("a=p0", "pending", 0, 2),
    ]);
    assert_eq!(fixture.compact(), ["1 a=n0", "3 a=n1", "4 a=p0"]);
    assert_eq!(fixture.last_message(), Some((3, None)));
    fixture.publish([single("b=1")]);
    assert_eq!(fixture.compact(), ["1 a=n0", "3 a=n1", "4 a=p0", "5 b=1"]);
    fixture.publish([single("a=2")]);
    assert_eq!(fixture.compact(), ["4 a=p0", "5 b=1", "6 a=2"]);
    fixture.publish([chunk("a=p1", "pending", 1, 2)]);
    assert_eq!(fixture.compact(), ["4 a=p0", "5 b=1", "7 a=p1"]);
    fixture.publish([single("a=")]);
    assert_eq!(fixture.compact(), ["5 b=1"]);
}

#[test]
fn chunked_messages_may_reuse_a_uuid() {
    let whole = |key: &str| [0, 1].map(|id| chunk(&format!("{key}={id}"), "p-0", id, 2));
    let mut fixture = Fixture::with([whole("a"), whole("b")].concat());
    assert_eq!(fixture.compact(), ["0 a=0", "1 a=1", "2 b=0", "3 b=1"]);
    fixture.publish(whole("c"));
    let all = ["0 a=0", "1 a=1", "2 b=0", "3 b=1", "4 c=0", "5 c=1"];
    assert_eq!(fixture.compact(), all);

    let mut fixture = Fixture::with(whole("a"));
    let [first, last] = whole("a");
    fixture.publish([single("a=x"), first]);
    assert_eq!(fixture.compact(), ["2 a=x", "3 a=0"]);
    fixture.publish([last]);
    assert_eq!(fixture.compact(), ["3 a=0", "4 a=1"]);
}

#[test]
fn little_memory_takes_more_rounds_to_the_same_result() {
    let mut state = 7u64;
    let mut below = |limit: u64| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) % limit
    };
    let (mut entries, mut latest) = (Vec::new(), BTreeMap::new());
    for entry in 0..400 {
        let mut messages = Vec::new();
        for index in 0..=below(20) {
            let (key, value) = (below(1500), ["", "v", "w"][below(3) as usize]);
            messages.push(format!("{key}={value}"));
            let text = format!("{entry}.{index} {key}={value}");
            latest.insert(key, (!value.is_empty()).then_some((entry, index, text)));
        }
        entries.push(batch(CompressionType::None, &messages));
    }
    let mut expected: Vec<_> = latest.into_values().flatten().collect();
    expected.sort();
    let expected: Vec<String> = expected.into_iter().map(|(.., text)| text).collect();
    for (memory_bytes, rounds) in [(1 << 20, 1..2), (40_000, 3..30)] {
        let mut fixture = Fixture::with(entries.clone());
        fixture.settings.memory_bytes = memory_bytes;
        fixture.settings.block_bytes = 1000;
        assert_eq!(fixture.compact(), expected);
        assert!(rounds.contains(&fixture.rounds), "{}", fixture.rounds);
    }
}

#[test]
fn the_key_table_knows_its_size() {
    let mut table = KeyTable::new(1);
    let allocated = allocation_counter::measure(|| {
        for key in 0..100_000u32 {
            table.insert(Name::Key(&key.to_be_bytes()), key);
        }
    });
    let error = allocated.bytes_max.abs_diff(table.bytes() as u64);
    assert!(error < 32 * 1024, "{allocated:?} {}", table.bytes());
    assert_eq!(table.get(Name::Key(&7u32.to_be_bytes())), Some(7));
    assert_eq!(table.get(Name::ChunkedMessage(&7u32.to_be_bytes())), None);
}

#[test]
fn a_step_handles_a_bounded_amount_even_of_compressed_batches() {
    let large = [format!("a={}", "x".repeat(600_000))];
    let mut fixture = Fixture::with(vec![batch(CompressionType::Lz4, &large); 8]);
    fixture.try_compact().unwrap();
    assert!(fixture.timeouts >= 16, "{}", fixture.timeouts);
}

#[test]
fn a_step_counts_malformed_batches_by_their_uncompressed_size() {
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(2),
        uncompressed_size: Some(600_000),
        compression: Some(CompressionType::Lz4 as i32),
        ..metadata()
    };
    let plain = vec![0u8; 600_000];
    let payload = compress(CompressionType::Lz4, &plain).unwrap();
    let mut fixture = Fixture::with(vec![encode_entry(&metadata, &payload); 8]);
    fixture.try_compact().unwrap();
    assert!(fixture.timeouts >= 16, "{}", fixture.timeouts);
}

#[test]
fn an_entry_that_storage_has_given_up_is_left_out() {
    let mut fixture = Fixture::with(["a=1", "a=2", "b=1"].map(single));
    fixture.damaged.push(Position::new(1, 1));
    assert_eq!(fixture.compact(), ["0 a=1", "2 b=1"]);
}

#[test]
fn entries_that_vanish_between_the_passes_fail_the_round() {
    let mut fixture = Fixture::with(["a=1", "a=2", "b=1"].map(single));
    let mut round = fixture.start();
    while round.take_stats().bytes_read == 0 {
        fixture.step(&mut round);
    }
    fixture.entries.pop_first();
    assert!(fixture.finish(round).unwrap_err().contains("were deleted"));
    assert!(fixture.blocks.is_empty());
}

#[test]
fn a_read_without_a_reply_fails_the_round() {
    let mut fixture = Fixture::with([single("a=1")]);
    let mut round = fixture.start();
    while !matches!(fixture.requests.front(), Some(LogRequest::Read { .. })) {
        fixture.step(&mut round);
    }
    fixture.requests.clear();
    assert!(fixture.finish(round).unwrap_err().contains("30 seconds"));
    assert_eq!(fixture.now, Instant(0).after(Duration::from_secs(30)));
}

#[test]
fn a_search_finds_every_position_in_few_reads() {
    let values = (0..200).map(|at| {
        if at % 3 == 0 {
            "=without a key".to_owned()
        } else {
            format!("{at}=v")
        }
    });
    let mut fixture = Fixture::with(values.map(|message| single(&message)));
    fixture.settings.block_bytes = 100;
    fixture.try_compact().unwrap();
    assert!(fixture.blocks.len() > 32);
    for start in -1..201 {
        let mut search = BlockSearch::new(&fixture.compacted.unwrap());
        let (mut found, mut misses): (Vec<i64>, _) = (Vec::new(), 0);
        while let Some(block) = search.next_block() {
            let after = Position::new(1, found.last().copied().unwrap_or(start));
            let records = decode_block(fixture.blocks[block as usize].clone()).unwrap();
            let records = search.on_block(records, after);
            misses += u32::from(records.is_empty());
            found.extend(records.iter().map(|record| record.position.entry));
        }
        let expected: Vec<i64> = (start + 1..200).filter(|at| at % 3 != 0).collect();
        assert_eq!(found, expected);
        assert!(misses <= 8, "{start}: {misses}");
    }
}

#[test]
fn blocks_have_a_fixed_layout_and_bad_ones_are_refused() {
    let block = Bytes::from_static(b"\x01\x07\x81\x01\x01\x01\x05\x02hi");
    let [record] = &decode_block(block.clone()).unwrap()[..] else {
        panic!()
    };
    assert_eq!(record.position, Position::new(7, 129));
    assert_eq!(record.kept.as_ref().unwrap().words(), [5]);
    assert!(record.is_incomplete && record.body == "hi");
    for length in 2..block.len() {
        assert_eq!(
            decode_block(block.slice(..length)),
            Err(BlockError::Truncated)
        );
    }
    assert_eq!(decode_block(block.slice(1..)), Err(BlockError::Version));
}

#[test]
fn a_tombstone_stays_until_no_cursor_has_needed_it_for_an_hour() {
    let mut fixture = Fixture::with([
        single("a=1"),
        single("a="),
        batch(CompressionType::Lz4, &["b=1", "c=1", "b="]),
    ]);
    let both = ["1 a=", "2.1 c=1", "2.2 b="];
    for (minute, passed_entry, stored) in [
        (0, None, &both[..]),
        (60, None, &both),
        // A slow reader has reconnected.
        (70, Some(0), &both),
        (500, Some(1), &both),
        (561, None, &both[1..]),
        (622, Some(2), &["2.1 c=1"]),
    ] {
        fixture.retention = TombstoneRetention {
            needed_after: passed_entry.map(|entry| Position::new(1, entry)),
            now: WallTime(minute * 60_000),
        };
        fixture.publish([single("=without a key")]);
        assert_eq!(fixture.compact(), ["2.1 c=1"]);
        let found = Vec::from_iter(fixture.stored_records().iter().flat_map(describe));
        assert_eq!(found, stored, "minute {minute}");
        assert_eq!(fixture.last_message(), Some((2, Some(1))));
        assert_eq!(fixture.compacted.unwrap().summary.entries, 1);
    }
}

#[test]
fn large_batches_with_tombstones_share_no_block() {
    let large = |key| {
        let value = format!("{key}={}", "x".repeat(600_000));
        batch(CompressionType::Lz4, &[value, format!("deleted-{key}=")])
    };
    let mut fixture = Fixture::with(["a", "b"].map(large));
    fixture.try_compact().unwrap();
    assert_eq!(fixture.blocks.len(), 2);
}
