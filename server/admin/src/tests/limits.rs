//! What requests without credentials can hold.

use super::recovery::start_with_api;
use crate::rest::metrics::account_of;
use futures_util::FutureExt;

#[tokio::test]
async fn unread_scrapes_delay_neither_other_hosts_nor_broker_stats() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, api) = start_with_api(folder.path()).await;
    let acquire = |peer: &str| {
        let account = account_of(peer.parse().unwrap());
        let scrapes = &api.shares.scrapes;
        async move { scrapes.acquire(&account, 1).await.unwrap() }.now_or_never()
    };
    let mut unread = Vec::new();
    for peer in ["10.0.0.1:1", "10.0.0.1:2"] {
        unread.push(
            api.metrics
                .scrape(&api.broker, acquire(peer).unwrap())
                .await,
        );
    }
    assert!(acquire("10.0.0.1:3").is_none());
    assert!(acquire("10.0.0.2:1").is_some());
    assert!(api.metrics.acquire().await.is_ok());
    drop(unread);
    assert!(acquire("10.0.0.1:3").is_some());
    broker.stop().await;
}
