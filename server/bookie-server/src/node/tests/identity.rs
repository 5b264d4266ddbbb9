//! Bookies that clients may take for others.

use hulse_bookkeeper_wire::extensions::{decode_identity, identity_request};
use hulse_bookkeeper_wire::registration::Registration;

use super::*;

#[tokio::test]
async fn a_client_that_has_not_asked_who_this_is_gets_no_answer_on_others_ledgers() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    cluster.name(1, &["other"], false);
    for ledger in [1, 2] {
        assert_eq!(
            bookie.fence(ledger).await,
            Err(Status::UNKNOWN_LEDGER_STATE)
        );
    }
    assert!(bookie.ledgers().is_empty());

    let mut connection = BookieConnection::new(bookie.address.clone(), None, 1 << 20);
    let identity = connection
        .exchange(&[identity_request()])
        .await
        .unwrap()
        .remove(0);
    let registration = Registration::decode(&cluster.keys.get("/ledgers/available/a").unwrap());
    assert_eq!(
        decode_identity(identity),
        Some(registration.identity.unwrap())
    );
    let added = connection.exchange(&[add_request(1, 0, false)]).await;
    assert_eq!(added.unwrap(), [Ok(Bytes::new())]);

    // That check does not count for other clients. Their adds wait for the ensemble change.
    assert_eq!(bookie.fence(1).await, Err(Status::UNKNOWN_LEDGER_STATE));
    assert_eq!(bookie.add(1, 1).await, Err(Status::IO));
    let change = async { cluster.name(1, &["a"], false) };
    assert_eq!(tokio::join!(bookie.add(1, 1), change).0, Ok(()));
    assert_eq!(bookie.fence(1).await, Ok(()));
    bookie.node.stop().await;
}

#[tokio::test]
async fn a_bookie_serves_only_once_nobody_else_has_its_address_or_its_id() {
    for rival in ["b", "a"] {
        let cluster = Cluster::new();
        cluster.start("a", "a").await.unwrap().node.stop().await;
        let ((listener, address), (_, elsewhere)) = (listen().await, listen().await);
        let (key, place) = (
            format!("/ledgers/available/{rival}"),
            if rival == "a" { &elsewhere } else { &address },
        );
        cluster.keys.set(&key, Some(place.to_registration()));
        let expiry = async {
            let mut connection = BookieConnection::new(address.clone(), None, 1 << 20);
            assert!(connection.exchange(&[identity_request()]).await.is_err());
            cluster.keys.set(&key, None);
        };
        let start = cluster.start_at("a", "a", (listener, address.clone()));
        tokio::join!(start, expiry).0.unwrap().node.stop().await;
    }
}
