//! The audit and repair of racks, and what the brokers' policy forbids.

use crate::Store;
use hulse_model::ledger::Quorum;

use super::fixture::{Cluster, wait_until};
use crate::bookies::{Bookie, Bookies};
use crate::{AutoRecovery, PlacementPolicy, decommission, problems};

fn set_racks(cluster: &Cluster, racks: &[&str]) {
    let info = |(index, rack)| (format!("b{index}"), serde_json::json!({ "rack": rack }));
    let group: serde_json::Map<_, _> = racks.iter().enumerate().map(info).collect();
    let value = serde_json::json!({ "default": group }).to_string();
    cluster.keys.set("/bookies", Some(value.into()));
}

pub(super) fn policy([ensemble, write, ack]: [u32; 3], enforced_racks: usize) -> PlacementPolicy {
    PlacementPolicy {
        quorum: Quorum {
            ensemble,
            write,
            ack,
        },
        is_rack_aware: true,
        enforced_racks,
    }
}

#[tokio::test]
async fn copies_return_to_a_rack_that_was_down() {
    let mut cluster = Cluster::start(3).await;
    cluster.settings.request_timeout = std::time::Duration::from_secs(1);
    set_racks(&cluster, &["east", "east", "west"]);
    cluster.write_closed(1, &[(&[0, 2], 10)]);
    cluster.write_open(2, &[(&[1, 2], 10)]);
    let (store, counters) = (Store::in_memory(&cluster.keys).0, std::sync::Arc::default());
    let _service = AutoRecovery::start(&store, &cluster.settings, "b0", &counters).await;
    let names_west = |ledger| cluster.ensembles(ledger).contains("b2");
    cluster.destroy(2);
    wait_until(async || !names_west(1) && !names_west(2) && cluster.marked().await.is_empty())
        .await;
    cluster.register(2, "available");
    wait_until(async || names_west(1) && names_west(2) && cluster.marked().await.is_empty()).await;
    assert_eq!(
        [1, 2].map(|ledger| cluster.entries(2, ledger).len()),
        [10, 10]
    );
}

#[tokio::test]
async fn a_bookie_that_new_ledgers_need_stays_although_no_ledger_shows_it() {
    for (policy, cause) in [
        (
            policy([3, 3, 2], 0),
            "a new ledger needs 3 bookies, but only 2",
        ),
        (policy([2, 2, 2], 2), "2 racks in every write quorum"),
    ] {
        let cluster = Cluster::start(3).await;
        set_racks(&cluster, &["east", "east", "west"]);
        policy.publish(&cluster.store, "c").await.unwrap();
        cluster.deregister(2);
        let refused = decommission::run(&cluster.store, &cluster.settings, "b2", &mut |_| {}).await;
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn a_health_check_fails_if_an_enforced_rack_does_not_answer_and_a_write_needs_it() {
    let cluster = Cluster::start(3).await;
    set_racks(&cluster, &["east", "east", "west"]);
    cluster.register_at(2, 2, Some("another process"));
    let (store, settings) = (&cluster.store, &cluster.settings);
    let bookies = Bookies::read(store).await.unwrap();
    for (policy, is_healthy) in [
        (policy([2, 2, 2], 0), true),
        (policy([2, 2, 2], 2), false),
        (policy([3, 3, 2], 2), true),
    ] {
        let problem = problems::of_connections(store, settings, &bookies, &policy).await;
        assert_eq!(problem.unwrap().is_none(), is_healthy, "{policy:?}");
    }
}

#[test]
fn a_new_ledger_needs_an_ack_quorum_and_its_racks() {
    let is_possible = |policy: PlacementPolicy, racks: &[&str], members| {
        let in_rack = |rack: &&str| Bookie {
            rack: Some((*rack).to_owned()),
            ..Bookie::default()
        };
        let writable = Vec::from_iter(racks.iter().map(in_rack));
        policy
            .shortage(&Vec::from_iter(&writable), members)
            .is_none()
    };
    assert!(is_possible(policy([3, 3, 2], 0), &["a", "a"], 3));
    assert!(!is_possible(policy([3, 3, 2], 0), &["a", "a"], 2));
    assert!(!is_possible(policy([3, 3, 2], 0), &["a"], 3));
    assert!(!is_possible(policy([3, 2, 2], 0), &["a", "b"], 3));
    assert!(!is_possible(policy([3, 3, 2], 2), &["a", "a"], 3));
    assert!(is_possible(policy([3, 3, 2], 2), &["a", "a", "b"], 3));
    assert!(!is_possible(policy([3, 2, 2], 2), &["a", "a", "b", "b"], 4));
    assert!(is_possible(policy([3, 2, 2], 2), &["a", "b", "c"], 3));
}
