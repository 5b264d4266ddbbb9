//! What `hulse takeover` refuses before it connects. `server/takeover` has the other refusals.

use crate::support::{hulse, run};
use serde_json::Value;

#[test]
fn oxia_and_settings_that_no_broker_accepts_are_refused_by_name() {
    let mut command = hulse(&["takeover", "run", "--json"]);
    for setting in [
        "clusterName=c",
        "metadataStoreUrl=oxia://127.0.0.1:1/c",
        "entryFilterNames=jms",
    ] {
        command.args(["--set", setting]);
    }
    let output = run(&mut command);
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (output.status.code(), &result["success"]),
        (Some(1), &false.into())
    );
    assert!(
        result["error"]
            .as_str()
            .unwrap()
            .contains("\"oxia\" is not supported"),
        "{result}"
    );
    assert_eq!(result["findings"][0]["kind"], "refusal");
    assert!(
        result["findings"][0]["text"]
            .as_str()
            .unwrap()
            .contains("entryFilterNames=jms"),
        "{result}"
    );
}
