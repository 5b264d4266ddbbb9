use super::*;
use hulse_auto_recovery::ledger::WriteSet;
use hulse_bookkeeper_wire::registration::Address;
use hulse_model::ledger::Quorum;

/// The report for machines that each run all three programs, with one open ledger on the first three.
fn report(machines: &[(&str, Option<&str>, bool)], doubted: &[&str]) -> Vec<String> {
    let (mut bookies, mut brokers, mut servers) = (Vec::new(), Vec::new(), Vec::new());
    for &(host, rack, is_up) in machines {
        let mut bookie = Bookie {
            rack: rack.map(str::to_owned),
            ..Bookie::default()
        };
        if is_up {
            (bookie.state, bookie.address) = (
                State::Writable,
                Address::from_bookie_id(&format!("{host}:3181")),
            );
            brokers.push(format!("{host}:8443"));
        }
        bookies.push((host, bookie));
        let address = format!("{host}:2379");
        servers.push(ServerState { address, is_up });
    }
    let cluster = Cluster {
        bookies: bookies.iter().map(|(id, bookie)| (*id, bookie)).collect(),
        brokers,
        stores: &[servers],
        policies: vec![PlacementPolicy {
            quorum: Quorum {
                ensemble: 3,
                write: 3,
                ack: 2,
            },
            is_rack_aware: true,
            enforced_racks: 0,
        }],
    };
    let ledger = Copies {
        ack_quorum: 2,
        write_sets: vec![WriteSet {
            bookies: ["a", "b", "c"].map(str::to_owned).into(),
            is_open: true,
        }],
    };
    let is_up = |id: &str| {
        machines
            .iter()
            .any(|(host, _, is_up)| *host == id && *is_up)
    };
    let mut domains = cluster.domains();
    for domain in &mut domains {
        domain.count(&ledger, |id| is_up(id) && !doubted.contains(&id), is_up);
    }
    lines(&json!({"harmful": cluster.report(&domains)})).split_off(1)
}

#[test]
fn three_whole_machines_survive_any_loss() {
    let machines = ["a", "b", "c"].map(|host| (host, None, true));
    assert_eq!(report(&machines, &[]), [""; 0]);
    assert_eq!(
        report(&machines, &["b", "c"]),
        ["  host a: loses entries of 1 ledgers"]
    );
}

#[test]
fn with_one_down_each_other_one_stops_writes() {
    let found = report(
        &[("a", None, true), ("b", None, true), ("c", None, false)],
        &[],
    );
    let reasons = "the metadata store keeps 1 of its 3 servers; of the bookies, a new ledger needs 2 \
                   writable ones, found 1; 1 open ledgers cannot move to another broker";
    assert_eq!(
        found,
        ["a", "b"].map(|host| format!("  host {host}: stops writes ({reasons})"))
    );
}

#[test]
fn a_rack_with_an_ack_quorum_can_take_the_latest_entries() {
    let racks = [("a", "x"), ("b", "x"), ("c", "y"), ("d", "y"), ("e", "z")];
    let found = report(&racks.map(|(host, rack)| (host, Some(rack), true)), &[]);
    let expected = "  rack x: loses entries of 1 ledgers, and stops writes (1 open ledgers cannot move to another broker)";
    assert_eq!(found, [expected]);
}
