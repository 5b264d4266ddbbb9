//! A node on a simulated disk, with one-line requests.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hulse_bookkeeper_wire::server::{Call, Read, Reply, Tag, Write};
use hulse_bookkeeper_wire::{DigestType, Digester, EncodedEntry, EntryHeader, MasterKey};
use hulse_bookkeeper_wire::{Request, Status};
use hulse_disk_log::{LogError, LogSettings};
use hulse_io::Disk;
use hulse_sim_io::SimDisk;

use super::{Admission, Node, NodeReader, ReadCall, WriteCall};

pub const KEY: MasterKey = MasterKey([7; 20]);
pub const OTHER_KEY: MasterKey = MasterKey([8; 20]);

pub fn settings() -> LogSettings {
    LogSettings {
        segment_bytes: 16 * 1024,
        ..LogSettings::new("log", *b"fixture of hulse")
    }
}

pub fn tag(ledger: i64, entry: i64) -> Tag {
    let request = Request::Read {
        ledger,
        entry,
        fence: None,
        high_priority: false,
    };
    let mut frame = BytesMut::new();
    assert_eq!(request.encode(&mut frame), None);
    Call::decode(&mut frame, 100).unwrap().unwrap().tag
}

/// An entry as a client sends it. Its size depends on its id, and its digest type on its ledger.
pub fn entry(ledger: i64, entry: i64) -> EncodedEntry {
    use DigestType::{Crc32, Crc32c, Dummy, Mac};
    let digest = [Crc32c, Crc32, Mac, Dummy][ledger as usize % 4];
    let text = format!("ledger {ledger} entry {entry} ").repeat(entry.rem_euclid(7) as usize * 3);
    let header = EntryHeader {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length: entry.unsigned_abs(),
    };
    let encoded = Digester::new(digest, b"").encode(header, text.into());
    EncodedEntry::parse(encoded.to_bytes()).unwrap()
}

pub fn add_with(key: MasterKey, ledger: i64, id: i64, is_recovery: bool) -> WriteCall {
    let write = Write::Add {
        key,
        entry: entry(ledger, id),
        is_recovery,
        is_high_priority: is_recovery,
    };
    let tag = tag(ledger, id);
    WriteCall { tag, write }
}

pub fn add(ledger: i64, id: i64) -> WriteCall {
    add_with(KEY, ledger, id, false)
}

pub fn recovery_add(ledger: i64, id: i64) -> WriteCall {
    add_with(KEY, ledger, id, true)
}

pub fn fence(ledger: i64) -> WriteCall {
    let (tag, write) = (tag(ledger, -1), Write::Fence(KEY));
    WriteCall { tag, write }
}

pub fn write_lac(ledger: i64, lac: i64) -> WriteCall {
    let body = Bytes::copy_from_slice(&lac.to_be_bytes());
    let (tag, key) = (tag(ledger, 0), KEY);
    let write = Write::Lac { key, lac, body };
    WriteCall { tag, write }
}

pub struct TestNode {
    pub disk: SimDisk,
    pub node: Node,
    pub reader: NodeReader,
}

impl TestNode {
    pub fn new() -> TestNode {
        TestNode::open(&SimDisk::new(), settings()).unwrap()
    }

    pub fn open(disk: &SimDisk, settings: LogSettings) -> Result<TestNode, LogError> {
        let node = Node::open(Arc::new(disk.clone()), settings)?;
        Ok(TestNode {
            disk: disk.clone(),
            reader: NodeReader::new(node.lookup()),
            node,
        })
    }

    /// Kills the process and starts it again.
    pub fn restart(&mut self) {
        self.disk.kill();
        *self = TestNode::open(&self.disk, settings()).unwrap();
    }

    /// The paths of the segments, the oldest first.
    pub fn segments(&self) -> Vec<String> {
        let names = self.disk.list("log/segments").unwrap().into_iter();
        let names = names.filter(|name| name.ends_with(".seg"));
        names.map(|name| format!("log/segments/{name}")).collect()
    }

    pub fn write(&mut self, calls: impl IntoIterator<Item = WriteCall>) -> Vec<Result<(), Status>> {
        let results = self.node.write(calls, Admission::All).into_iter();
        results.map(|done| done.result).collect()
    }

    #[track_caller]
    pub fn store(&mut self, calls: impl IntoIterator<Item = WriteCall>) {
        let results = self.write(calls);
        assert!(results.iter().all(Result::is_ok), "{results:?}");
    }

    pub fn ask(&mut self, ledger: i64, entry: i64, read: Read) -> Result<Reply, Status> {
        let tag = tag(ledger, entry);
        let mut results = self.reader.read(vec![ReadCall { tag, read }]);
        results.answered.pop().expect("the read does not wait").1
    }

    pub fn read(&mut self, ledger: i64, entry: i64) -> Result<EncodedEntry, Status> {
        match self.ask(ledger, entry, Read::Entry { wants_lac: false })? {
            Reply::Entry(entry, None) => Ok(entry),
            other => panic!("{other:?}"),
        }
    }

    pub fn explicit_lac(&mut self, ledger: i64) -> Option<i64> {
        match self.ask(ledger, 0, Read::Lac) {
            Ok(Reply::Lac(body, _)) => Some(i64::from_be_bytes(body?[..].try_into().unwrap())),
            _ => None,
        }
    }

    /// Asserts that a ledger has exactly these of the ids below `end`.
    #[track_caller]
    pub fn assert_holds(&mut self, ledger: i64, ids: &[i64], end: i64) {
        for id in 0..end {
            let expected = ids.contains(&id).then(|| entry(ledger, id));
            let expected = expected.ok_or(Status::NO_ENTRY);
            assert_eq!(self.read(ledger, id), expected, "{ledger}:{id}");
        }
    }
}
