//! What requests without credentials can hold.

use super::recovery::start_with_api;

#[tokio::test]
async fn unread_scrapes_do_not_delay_broker_stats() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, api) = start_with_api(folder.path()).await;
    let scrape = || api.metrics.scrape(&api.broker);
    let unread = [scrape().await, scrape().await];
    assert!(unread.iter().all(Result::is_ok));
    assert!(api.metrics.acquire().await.is_ok());
    broker.stop().await;
}
