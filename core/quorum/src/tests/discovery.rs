//! Following the registrations.

use bytes::Bytes;
use hulse_model::metadata::MetadataRequest;

use super::cluster::{Cluster, Condition, Message, SECOND};

#[test]
fn a_changed_registration_is_read_without_a_listing() {
    let mut cluster = Cluster::new(5);
    cluster.settle();
    for (name, exists, expected) in [
        ("readonly/bookie:0", true, (4, 1)),
        ("bookie:0", false, (4, 1)),
        ("bookie:0", true, (4, 1)),
        ("readonly/bookie:0", false, (5, 0)),
        ("bookie:1", false, (4, 0)),
    ] {
        cluster.write_key(
            &format!("/ledgers/available/{name}"),
            exists.then(Bytes::new),
        );
        while cluster
            .step(|it| !matches!(it, Message::Metadata(_, MetadataRequest::Children { .. })))
        {
        }
        assert!(cluster.messages.is_empty(), "a listing after {name}");
        let stats = cluster.stats();
        assert_eq!((stats.writable_bookies, stats.read_only_bookies), expected);
    }
}

#[test]
fn a_change_whose_read_has_failed_is_not_lost() {
    let mut cluster = Cluster::new(5);
    cluster.settle();
    cluster.metadata_condition = Condition::Down;
    cluster.register(0, false);
    cluster.wait(SECOND);
    cluster.metadata_condition = Condition::Up;
    cluster.wait(SECOND);
    assert_eq!(cluster.stats().writable_bookies, 4);
}
