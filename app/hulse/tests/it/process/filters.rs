//! End-to-end tests of entry filters and `hulse lag`.

use crate::support::{Broker, hulse, run, text};
use hulse_admin_compare::http::call;

const TOPIC: &str = "/admin/v2/persistent/public/default/t";

#[test]
fn topic_and_subscription_filters_apply() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let admin = |method: &str, path: &str, body: &str| {
        let admin = call(&broker.web, method, &format!("{TOPIC}{path}"), body).unwrap();
        (admin.status, admin.body)
    };
    for subscription in ["all", "own"] {
        assert_eq!(
            admin("PUT", &format!("/subscription/{subscription}"), "").0,
            204
        );
    }
    let properties = "/subscription/own/properties";
    let wrong = admin("PUT", properties, r#"{"hulse.filter":"key = 'a'"}"#);
    assert_eq!(wrong.0, 412);
    assert!(
        wrong.1.contains("hulse.filter: character 5 of the filter"),
        "{}",
        wrong.1
    );
    assert_eq!(
        admin("PUT", properties, r#"{"hulse.filter":"key == 'a'"}"#).0,
        204
    );
    let java = admin(
        "POST",
        "/entryFilters",
        r#"{"entryFilterNames":"org.example.Jms"}"#,
    );
    assert_eq!(java.0, 400);
    assert!(
        java.1.contains("Entry filter 'org.example.Jms' not found"),
        "{}",
        java.1
    );
    let filter = r#"{"entryFilterNames":"hulse:key != 'c'"}"#;
    assert_eq!(admin("POST", "/entryFilters", filter).0, 204);
    assert_eq!(admin("GET", "/entryFilters", ""), (200, filter.to_owned()));

    for key in ["c", "b", "a"] {
        let message = format!("of {key}");
        let produce = [
            "produce",
            "t",
            "-k",
            key,
            "-m",
            &message,
            "--url",
            &broker.url,
        ];
        text(run(&mut hulse(&produce)));
    }
    let lag = [
        "lag",
        "t",
        "own",
        "--url",
        &format!("http://{}", broker.web),
    ];
    let behind = text(run(&mut hulse(&lag)));
    let expected = "subscription 'own': 3 messages behind (3 deliverable, 0 delayed, 0 in flight), the oldest for ";
    assert!(behind.starts_with(expected), "{behind}");
    assert_eq!(broker.consume("t", 1, &["-s", "own"]), ["of a"]);
    assert_eq!(broker.consume("t", 2, &["-s", "all"]), ["of b", "of a"]);
    let done = text(run(&mut hulse(&lag)));
    assert_eq!(done, "subscription 'own': everything is acknowledged\n");
    let rejected = "pulsar_subscription_filter_rejected_msg_count";
    assert_eq!(broker.metric(rejected), Some(1.0), "of 'all'");
}

#[test]
fn a_broker_with_a_java_filter_does_not_start() {
    let folder = tempfile::tempdir().unwrap();
    let mut standalone = crate::support::standalone(folder.path(), &["entryFilterNames=jms"]);
    let (code, output) = crate::support::failure(run(&mut standalone));
    assert_eq!(code, Some(2), "{output}");
    assert!(output.contains("Entry filter 'jms' not found"), "{output}");
}
