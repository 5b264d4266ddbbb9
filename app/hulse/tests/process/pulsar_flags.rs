//! The options and spellings of `pulsar standalone` and `pulsar-client`.

use crate::support::{Broker, hulse, run, text};
use serde_json::Value;

#[test]
fn consume_takes_pulsars_spellings() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    for kind in ["Exclusive", "Shared", "Failover", "Key_Shared"] {
        let mut command = hulse(&["consume", "t", "--url", &broker.url, "-p", "Earliest"]);
        command.args([
            "--subscription-name",
            kind,
            "-t",
            kind,
            "--num-messages",
            "1",
        ]);
        assert_eq!(text(run(&mut command)), "one\n");
        let stats = broker.get("/admin/v2/persistent/public/default/t/stats").1;
        let stats: Value = serde_json::from_str(&stats).unwrap();
        assert_eq!(stats["subscriptions"][kind]["type"], kind);
    }
}
