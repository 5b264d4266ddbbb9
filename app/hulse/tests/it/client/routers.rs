//! Custom routers.

use crate::client::support::*;
use hulse_client::{ErrorKind, RoutedMessage};

fn route(message: &RoutedMessage<'_>, partitions: u32) -> u32 {
    match (message.property("to"), message.key()) {
        (Some(index), _) => index.parse().unwrap(),
        (None, Some(key)) => key.len() as u32,
        (None, None) => partitions - message.payload().len() as u32,
    }
}

#[test]
fn a_router_chooses_the_partition_and_a_wrong_one_fails_only_its_message() {
    run(async |it| {
        it.partition("t", 4);
        let producer = it.producer("t").router(route).create().await.unwrap();
        let message = || producer.message("x");
        let error = message().property("to", "4").send().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        for (message, expected) in [
            (message().property("to", "0"), 0),
            (message().key("k"), 1),
            (message().key("k").partition(2), 2),
            (message(), 3),
        ] {
            assert_eq!(message.send().await.unwrap().partition(), Some(expected));
            let stats = it.stats(&format!("t-partition-{expected}"));
            assert_eq!(stats["msgInCounter"], 1);
        }
        let single = it.producer("u").router(|_, _| 9).create().await.unwrap();
        single.send("not routed").await.unwrap();
    });
}
