use super::*;
use bytes::Bytes;
use hulse_metadata_store::{Expect, KeyKind};
use hulse_sim_io::SimDisk;

const NOW: Now = Now {
    instant: hulse_model::Instant(0),
    wall: hulse_model::WallTime(1),
};

const FAULT_HISTORY: FaultHistory = FaultHistory {
    crashes: 1,
    disk_was_full: false,
};

fn broker(plan: &Plan) -> SimBroker {
    SimBroker::open(&SimDisk::new(), plan, 1, NOW).expect("an empty disk")
}

#[test]
fn orphaned_ledger_is_detected() {
    let plan = Plan::from_seed(1, None);
    let mut broker = broker(&plan);
    assert!(broker.check_no_orphans(&plan, NOW, FAULT_HISTORY).is_ok());
    broker.bookie.append(7, 0, -1, 1, Bytes::from_static(b"x"));
    broker.bookie.commit();
    assert!(broker.check_no_orphans(&plan, NOW, FAULT_HISTORY).is_err());
}

#[test]
fn orphaned_cursor_is_detected() {
    let plan = Plan::from_seed(1, None);
    let mut broker = broker(&plan);
    let mut create_cursor = |cursor: &str| {
        let topic = plan.topics[0].local();
        let put = MetadataRequest::Put {
            op_id: 0,
            path: format!("/managed-ledgers/public/default/persistent/{topic}/{cursor}"),
            value: Bytes::new(),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
        };
        broker.metadata.step(NOW.wall, vec![put]);
        broker.check_no_orphans(&plan, NOW, FAULT_HISTORY)
    };
    assert!(create_cursor("a").is_ok());
    assert!(create_cursor("gone").is_err());
}
