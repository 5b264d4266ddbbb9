//! Warnings are kept by the broker that has seen them, and any broker lists all.

use super::{Cluster, NAMESPACE, TOPICS, eventually};
use serde_json::json;

#[tokio::test]
async fn any_broker_lists_the_warnings_of_all_and_a_policy_silences_them_everywhere() {
    let cluster = Cluster::start().await;
    let (owner, other) = cluster.owner_and_other("t");
    for name in ["s".to_owned(), "s".repeat(400)] {
        owner
            .ok("PUT", &format!("{TOPICS}/t/subscription/{name}"), "")
            .await;
    }
    for scope in ["", "/public/default", "/persistent/public/default/t"] {
        let all = other.get(&format!("/hulse/warnings{scope}")).await;
        assert_eq!(all.as_array().map(Vec::len), Some(1), "{all}");
        assert_eq!(
            (&all[0]["code"], &all[0]["count"]),
            (&json!("long-names"), &json!(1))
        );
    }
    let policy = format!("{NAMESPACE}/silencedWarnings");
    other.ok("POST", &policy, r#"["long-names"]"#).await;
    eventually(async || other.get("/hulse/warnings").await == json!([])).await;
    cluster.stop().await;
}
