//! Requests of Pulsar 5's clients. `guests/java-5` sends them with those clients, also to Pulsar 5.

use crate::peer::Peer;
use crate::support::{Broker, hulse, run, standalone, text};
use hulse_admin_compare::http::call;
use std::process::Stdio;

#[test]
fn an_external_schema_is_stored_and_excludes_other_types() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let broker = Broker::start(folder.path(), &[]);
        let mut peer = Peer::connected(&broker);
        for (id, schema, response) in [
            (1, r#"type=External schema_data="any""#, "PRODUCER_SUCCESS"),
            (2, r#"type=String schema_data="""#, "IncompatibleSchema"),
        ] {
            let fields = format!(r#"producer_id={id} request_id={id} schema={{name="" {schema}}}"#);
            peer.expect(&format!(r#"PRODUCER topic="t" {fields}"#), response);
        }
        peer.expect(r#"GET_SCHEMA topic="t" request_id=3"#, "type=External");
        broker.kill();
    }
}

#[test]
fn a_topic_has_its_own_subscription_expiry() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["subscriptionExpirationTimeMinutes=7"]);
    broker.produce("t", &["m"]);
    let path = "/admin/v2/persistent/public/default/t/subscriptionExpirationTime";
    let applied = || broker.get(&format!("{path}?applied=true")).1;
    assert_eq!(applied(), "7");
    let set = [
        "policies",
        "set",
        "public/default/t",
        "subscription-expiration-time",
        "1h",
        "--url",
        &broker.url,
    ];
    text(run(&mut hulse(&set)));
    for (method, query, body, status, minutes) in [
        ("POST", "", "5", 400, "60"),
        ("POST", "?subscriptionExpirationTime=-1", "", 412, "60"),
        ("POST", "?subscriptionExpirationTime=0", "", 204, "0"),
        ("DELETE", "", "", 204, "7"),
    ] {
        let response = call(&broker.web, method, &format!("{path}{query}"), body).unwrap();
        assert_eq!(
            (response.status, &*applied()),
            (status, minutes),
            "{method} {query}"
        );
    }
}

#[test]
fn only_a_policy_that_somebody_set_causes_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let mut broker = Broker::spawn(standalone(folder.path(), &[]).stderr(Stdio::piped()));
    for value in [true, false] {
        let body = format!(r#"{{"is_allow_auto_update_schema_with_replicator": {value}}}"#);
        call(
            &broker.web,
            "PUT",
            &format!("/admin/v2/namespaces/public/{value}"),
            &body,
        )
        .unwrap();
    }
    let stderr = broker.stderr();
    broker.signal("TERM");
    let log = std::io::read_to_string(stderr).unwrap();
    let warnings = Vec::from_iter(log.lines().filter(|it| it.contains("with_replicator")));
    assert!(
        warnings.len() == 1 && warnings[0].contains("public/false"),
        "{log}"
    );
}

#[test]
fn the_v5_api_has_a_switch_and_a_limit_per_connection() {
    let lookup = |id| format!(r#"SCALABLE_TOPIC_LOOKUP session_id={id} topic="t""#);
    for (settings, allowed, reason) in [
        (&["scalableTopicsEnabled=false"][..], 0, "are disabled"),
        (&[], 10_000, "may have 10000"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let broker = Broker::start(folder.path(), settings);
        let mut peer = Peer::connected(&broker);
        (0..allowed).for_each(|id| peer.expect(&lookup(id), "segments="));
        peer.expect(&lookup(allowed), reason);
    }
}
