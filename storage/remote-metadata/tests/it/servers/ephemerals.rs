//! The limit of a session's ephemeral keys.

use crate::servers::support::*;
use hulse_metadata_store::Expect;
use hulse_test_servers::MetadataKind;
use std::time::Instant;

#[test]
#[ignore = "needs ZooKeeper"]
fn their_paths_fit_the_record_that_ends_a_session_on_zookeeper() {
    let root = Root::new(MetadataKind::ZooKeeper);
    let (client, other) = (root.client(), root.client());
    let path = |number: usize| format!("/keys/{number}-{}", "x".repeat(4000));
    let refused = (0..300).find_map(|it| Some((it, client.change(ephemeral(&path(it))).err()?)));
    let (count, error) = refused.unwrap();
    assert!((215..225).contains(&count), "{count}");
    assert!(
        error.to_string().contains("could not recover"),
        "{error:.200}"
    );
    client.change(put(&path(1000), "")).unwrap();
    // Another session's deletion makes room too.
    other.change(delete(&path(0), Expect::Anything)).unwrap();
    let started = Instant::now();
    while client.change(ephemeral(&path(count))).is_err() {
        assert!(started.elapsed() < WAIT);
    }
}
