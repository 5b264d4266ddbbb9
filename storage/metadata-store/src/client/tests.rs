use crate::{Condition, Expect, MetadataClient, MetadataError, SharedStore};
use bytes::Bytes;

#[tokio::test]
async fn a_conflict_is_told_apart_from_a_failure() {
    let client = MetadataClient::in_memory();
    let create = || client.write("/a", Bytes::new(), Expect::Absent);
    assert_eq!(create().await, Ok(Some(0)));
    assert_eq!(create().await, Ok(None));
    let again = client.write_or_fail("/a", Bytes::new(), Expect::Absent);
    assert!(matches!(again.await, Err(MetadataError::BadVersion(..))));

    let only_with_b = vec![Condition::Key("/b".to_owned(), Expect::Version(0))];
    let deletion = client.change_if("/a", None, Expect::Anything, only_with_b);
    assert_eq!(deletion.await, Ok(None));
    assert_eq!(client.delete("/a", Expect::Version(0)).await, Ok(true));
    assert_eq!(client.get("/a").await, Ok(None));
}

#[tokio::test]
async fn a_failed_read_is_never_taken_for_an_absent_key() {
    let keys = SharedStore::default();
    let client = MetadataClient::new(keys.connect().0);
    keys.set("/t/a/x", Some(Bytes::from("1")));
    keys.set("/t/b/y", Some(Bytes::from("2")));
    let paths = client.descendants("/t", 2).await.unwrap();
    assert_eq!(paths, ["/t/a/x", "/t/b/y"]);

    keys.fail(Some("/t/b"));
    let timeout = MetadataError::Timeout("/t/b/y".to_owned());
    let each = [Ok(Some(Bytes::from("1"))), Err(timeout.clone())];
    assert_eq!(client.get_each(&paths).await, each);
    assert_eq!(client.get_all(paths).await, Err(timeout));
    assert!(client.descendants("/t", 2).await.is_err());
}
