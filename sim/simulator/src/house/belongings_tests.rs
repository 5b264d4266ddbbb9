use super::*;
use bytes::Bytes;
use hulse_metadata_store::{Expect, KeyKind};
use hulse_sim_io::SimDisk;

const NOW: Now = Now {
    moment: hulse_model::Moment(0),
    wall: hulse_model::WallTime(1),
};

const PAST: Past = Past {
    crashes: 1,
    disk_was_full: false,
};

fn house(plan: &Plan) -> House {
    House::open(&SimDisk::new(), plan, 1, NOW).expect("an empty disk")
}

#[test]
fn a_ledger_belongs_to_something() {
    let plan = Plan::of_seed(1, None);
    let mut house = house(&plan);
    assert!(house.everything_belongs(&plan, NOW, PAST).is_ok());
    house.bookie.append(7, 0, -1, 1, Bytes::from_static(b"x"));
    house.bookie.commit();
    assert!(house.everything_belongs(&plan, NOW, PAST).is_err());
}

#[test]
fn a_cursor_belongs_to_a_subscription() {
    let plan = Plan::of_seed(1, None);
    let mut house = house(&plan);
    let mut makes = |cursor: &str| {
        let topic = plan.topics[0].local();
        let put = MetadataRequest::Put {
            ticket: 0,
            path: format!("{TOPICS}/{topic}/{cursor}"),
            value: Bytes::new(),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
        };
        house.metadata.turn(NOW.wall, vec![put]);
        house.everything_belongs(&plan, NOW, PAST)
    };
    assert!(makes("a").is_ok());
    assert!(makes("gone").is_err());
}
