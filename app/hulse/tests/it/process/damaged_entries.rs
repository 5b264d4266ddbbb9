//! What commands show of a corrupt entry, and how an operator gets past it.

use crate::support::{Broker, failure, run};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

const DEDUPLICATION: &str = "brokerDeduplicationEnabled=true";

fn corrupt(data: &Path, text: &[u8]) {
    let path = data.join("log/segments/0000000000000001.seg");
    let bytes = std::fs::read(&path).unwrap();
    let at = bytes.windows(text.len()).position(|it| it == text).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"?", at as u64).unwrap();
}

#[test]
fn a_corrupt_entry_is_explained_and_given_up_without_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[DEDUPLICATION]);
    broker.run("topics create t");
    broker.run("subscriptions create t s");
    broker.produce("t", &["doomed"]);
    broker.produce("t", &["intact"]);
    broker.kill();
    corrupt(folder.path(), b"doomed");

    let broker = Broker::start(folder.path(), &[DEDUPLICATION]);
    assert!(broker.run("lag t s").contains("2 messages behind"));
    let is_explained = || broker.run("why t").contains("until deduplication can read");
    hulse_test_servers::wait_until(Duration::from_secs(30), is_explained).unwrap();

    broker.run("brokers set autoSkipNonRecoverableData true");
    broker.produce("t", &["new"]);
    let (_, error) = failure(run(&mut broker.command("subscriptions peek t s")));
    assert!(error.contains("is damaged or missing"), "{error}");
    assert_eq!(broker.consume("t", 2, &["-s", "s"]), ["intact", "new"]);
}
