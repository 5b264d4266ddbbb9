//! Dead letters whose topic may be on another broker.

use crate::client::support::{
    SOON, all, block_on, builder, consume, consumer, publish_padded, sorted,
};
use crate::servers::support::{http, initialize, spawn_bookie, spawn_broker, wait_until_ready};
use futures_util::future::join_all;
use hulse_client::SubscriptionType::Shared;
use hulse_test_servers::{CLUSTER_NAME, Metadata, MetadataKind};

#[test]
#[ignore = "needs etcd"]
fn chunked_dead_letters_are_readable() {
    let metadata = Metadata::start(MetadataKind::Etcd, 1).unwrap();
    initialize(metadata.url(), CLUSTER_NAME, &[]).unwrap();
    let mut bookie = spawn_bookie(&metadata, &[]);
    let [mut first, mut second] = [(); 2].map(|()| spawn_broker(&metadata, &[]));
    wait_until_ready([&mut bookie, &mut first.server, &mut second.server]);
    block_on(async {
        let client = builder(&first.url).connect().await.unwrap();
        let dead_letter = async |topic: String| {
            let source = consumer(&client, &topic).subscription_type(Shared);
            let source = source.nack_backoff(SOON, SOON).subscribe().await.unwrap();
            let path =
                format!("/admin/v2/persistent/public/default/{topic}/subscription/s/properties");
            let policy = r#"{"hulse.dead-letter.max-deliveries": "1"}"#;
            assert!(
                [&first, &second]
                    .iter()
                    .any(|it| http(&it.http, "PUT", &path, policy).0 == 204)
            );
            let producer = client.producer(&topic).batching(None).max_chunk_bytes(1000);
            publish_padded(producer, 0..3, |_| 10_000).await;
            for _ in 0..3 {
                source.nack(&source.receive().await.unwrap());
            }
            let dead = consumer(&client, &format!("{topic}-s-DLQ"))
                .subscribe()
                .await
                .unwrap();
            assert_eq!(sorted(consume(&dead, 3).await), all(0..3));
        };
        join_all((0..12).map(|index| dead_letter(format!("t{index}")))).await;
    });
}
