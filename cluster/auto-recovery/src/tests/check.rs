//! The check of all copies, and repairs among bookies that have moved.

use super::fixture::{Cluster, entry};
use crate::bookies::Bookies;
use crate::check::{self, Report};
use crate::problems;

async fn run(cluster: &Cluster, repairs: bool) -> Report {
    let mut ignore = |_| {};
    let report = check::run(&cluster.store, &cluster.settings, repairs, &mut ignore);
    report.await.unwrap()
}

fn flip(cluster: &Cluster, bookie: usize, ledger: i64, id: i64) {
    let mut stored = entry(ledger, id).to_bytes().to_vec();
    stored[100] ^= 1;
    cluster.replace_entry(bookie, ledger, id, Some(stored.into()));
}

#[tokio::test]
async fn every_copy_is_read_and_what_has_a_source_is_repaired() {
    let cluster = Cluster::start(3).await;
    cluster.write_closed(1, &[(&[0, 1, 2], 300), (&[2, 1, 0], 10)]);
    cluster.write_open(2, &[(&[0, 1], 10)]);
    cluster.write_closed(3, &[(&[0, 1], 10)]);
    // An entry that is still on its way to the second bookie is no damage.
    cluster.add(0, 2, 10).unwrap();
    let report = run(&cluster, false).await;
    assert_eq!((report.progress.entries, report.damaged), (331, vec![]));

    flip(&cluster, 1, 1, 151);
    cluster.replace_entry(2, 1, 152, None);
    cluster.replace_entry(0, 2, 10, None);
    // No later entry shows that this one was confirmed.
    flip(&cluster, 0, 2, 9);
    (0..2).for_each(|bookie| flip(&cluster, bookie, 3, 5));
    let summary = |all: &[check::Damage]| {
        let describe = |it: &check::Damage| {
            let bookies = Vec::from_iter(it.bookies.keys().cloned()).join(" ");
            format!(
                "{} on {bookies}, {} unreadable",
                it.ledger, it.unreadable_entries
            )
        };
        Vec::from_iter(all.iter().map(describe))
    };
    let expected = [
        "1 on b1 b2, 0 unreadable",
        "2 on b0, 0 unreadable",
        "3 on b0 b1, 1 unreadable",
    ];
    assert_eq!(summary(&run(&cluster, false).await.damaged), expected);
    assert!(cluster.marked().await.is_empty());

    let report = run(&cluster, true).await;
    assert_eq!(summary(&report.repaired), expected[..2]);
    assert_eq!(summary(&report.damaged), expected[2..]);
    assert!(
        report.damaged[0]
            .error
            .as_ref()
            .unwrap()
            .contains("entry 5")
    );
    assert_eq!(cluster.entries(0, 2), Vec::from_iter(0..10));
    assert_eq!(cluster.marked().await, [3]);
}

#[tokio::test]
async fn copies_on_a_bookie_that_the_metadata_does_not_name_are_a_source() {
    let cluster = Cluster::start(3).await;
    cluster.write_closed(1, &[(&[0, 1], 3)]);
    cluster.add(2, 1, 1).unwrap();
    (0..2).for_each(|bookie| cluster.replace_entry(bookie, 1, 1, None));
    assert_eq!(run(&cluster, true).await.repaired.len(), 1);
    assert_eq!(cluster.entries(0, 1), [0, 1, 2]);
}

#[tokio::test]
async fn a_repair_does_not_count_on_another_bookie_at_the_replacements_address() {
    for identity in [None, Some("b2")] {
        let cluster = Cluster::start(3).await;
        cluster.write_closed(1, &[(&[0, 1], 3)]);
        cluster.destroy(0);
        cluster.mark(1, &[0]).await;
        if identity.is_some() {
            cluster.bookie(1).model.set_identity("b1");
            cluster.register_at(1, 1, Some("b1"));
        }
        cluster.register_at(2, 1, identity);
        assert!(cluster.attempt(1).await.is_err());
        assert_eq!(cluster.ensembles(1), "b0 b1");

        let bookies = Bookies::read(&cluster.store).await.unwrap();
        let found = problems::others(&cluster.store, &cluster.settings, &bookies);
        let mut kinds = Vec::from_iter(found.await.unwrap().iter().map(|it| it.kind));
        kinds.dedup();
        assert_eq!(
            kinds,
            ["bookieDown", "bookieAddressConflict", "underReplicated"]
        );
    }
}

#[tokio::test]
async fn a_repair_goes_on_after_an_entry_that_is_lost_everywhere() {
    let cluster = Cluster::start(2).await;
    cluster.write_closed(1, &[(&[0, 1], 30)]);
    (0..30).for_each(|id| cluster.replace_entry(0, 1, id, None));
    flip(&cluster, 1, 1, 5);
    assert_eq!(run(&cluster, true).await.damaged[0].unreadable_entries, 1);
    assert_eq!(cluster.entries(0, 1), Vec::from_iter((0..5).chain(6..30)));
    assert_eq!(cluster.marked().await, [1]);
}
