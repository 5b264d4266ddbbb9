use bytes::Bytes;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::server::{Call, Operation, Read};
use hulse_bookkeeper_wire::{DigestType, Status, metadata};
use hulse_model::ledger::Quorum;

use crate::node::test_node::{KEY, TestNode, add, tag};
use crate::node::{Admission, Gate, WriteCall};

const LEDGER: i64 = 4;
const REFUSED: Result<(), Status> = Err(Status::UNKNOWN_LEDGER_STATE);

fn open_ledger(bookie: &str, created_ms: i64) -> Bytes {
    let quorum = Quorum {
        ensemble: 1,
        write: 1,
        ack: 1,
    };
    let ensemble = vec![bookie.to_owned()];
    let mut ledger = metadata::open_ledger(quorum, ensemble, DigestType::Crc32c, b"", Vec::new());
    ledger.ctime = Some(created_ms);
    metadata::encode(&ledger)
}

fn admit(gate: &Gate, call: &Call, is_identified: bool, ledger: &[u8]) -> Result<(), Status> {
    gate.admit(call, is_identified, &gate.examine(LEDGER, Some(ledger)))
}

#[test]
fn a_second_ledger_with_the_same_id_is_refused() {
    let mut test = TestNode::new();
    let gate = Gate::new(test.node.lookup(), "own");
    let WriteCall { tag, write } = add(LEDGER, 0);
    let operation = Operation::Write(write);
    let call = Call { tag, operation };
    assert_eq!(admit(&gate, &call, true, &open_ledger("own", 1)), Ok(()));
    test.node.write([add(LEDGER, 0)], Admission::All);
    assert!(!gate.passes(&call, true), "the add does not continue");
    assert_eq!(admit(&gate, &call, true, &open_ledger("own", 2)), REFUSED);
    assert_eq!(admit(&gate, &call, true, &open_ledger("own", 1)), Ok(()));
}

#[test]
fn an_unidentified_client_fences_only_ledgers_that_name_the_bookie() {
    let gate = Gate::new(TestNode::new().node.lookup(), "own");
    let call = Call {
        tag: tag(LEDGER, LAST_ENTRY),
        operation: Operation::FencingRead(KEY, Read::Entry { wants_lac: false }),
    };
    let (own, foreign) = (open_ledger("own", 1), open_ledger("other", 1));
    assert_eq!(admit(&gate, &call, false, &foreign), REFUSED);
    assert_eq!(admit(&gate, &call, true, &foreign), Ok(()));
    assert!(!gate.passes(&call, false), "another client's check");
    assert_eq!(admit(&gate, &call, false, &own), Ok(()));
}
