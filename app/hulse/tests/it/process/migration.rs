//! Cluster migration: clients are redirected from one broker to another.

use crate::peer::Peer;
use crate::support::{Broker, hulse};
use hulse_admin_compare::http::call;
use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

const MIGRATE: &str = "/admin/v2/clusters/standalone/migrate";

/// Sends an admin request and returns the status and body.
fn admin(broker: &Broker, method: &str, path: &str, body: &str) -> (u16, String) {
    let response = call(&broker.web, method, path, body).unwrap();
    (response.status, response.body)
}

fn subscribe(broker: &Broker) -> (Peer, String) {
    let mut consumer = Peer::connected(broker);
    consumer.send_text(
        "SUBSCRIBE topic=\"t\" subscription=\"s\" subType=Shared consumer_id=1 request_id=1",
    );
    let response = consumer.receive_text();
    (consumer, response)
}

#[test]
fn migration_redirects_clients_and_can_be_undone() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [first, second] = folders
        .each_ref()
        .map(|folder| Broker::start(folder.path(), &[]));
    let subscription = "/admin/v2/persistent/public/default/t/subscription/s";
    assert_eq!(admin(&first, "PUT", subscription, "").0, 204);
    first.produce("t", &["left"]);
    let (mut consumer, response) = subscribe(&first);
    assert_eq!(response, "SUCCESS request_id=1");
    let mut producer = Peer::connected(&first);
    producer.send_text("PRODUCER topic=\"t\" producer_id=1 request_id=1 producer_name=\"p\"");
    assert!(producer.receive_text().starts_with("PRODUCER_SUCCESS"));

    let rejected = admin(&first, "GET", MIGRATE, "");
    assert_eq!(rejected.0, 404, "{rejected:?}");
    let path = format!("{MIGRATE}?migrated=true");
    let rejected = admin(
        &first,
        "POST",
        &path,
        r#"{"serviceUrl":"http://there:8080"}"#,
    );
    assert_eq!(rejected.0, 400, "{rejected:?}");
    let urls = format!(r#"{{"brokerServiceUrl":"{}"}}"#, second.url);
    assert_eq!(admin(&first, "POST", &path, &urls), (200, String::new()));
    let shown = format!(r#"{{"migrated":true,"migratedClusterUrl":{urls}}}"#);
    assert_eq!(admin(&first, "GET", MIGRATE, ""), (200, shown));

    let migrated = |kind| {
        let url = &second.url;
        format!("TOPIC_MIGRATED resource_id=1 resource_type={kind} brokerServiceUrl=\"{url}\"")
    };
    assert_eq!(producer.receive_text(), migrated("Producer"));
    assert_eq!(
        producer.receive_text(),
        "CLOSE_PRODUCER producer_id=1 request_id=-1"
    );
    // The subscription still has a backlog, so consumers are accepted.
    let (mut other, response) = subscribe(&first);
    assert_eq!(response, "SUCCESS request_id=1");
    let skip_all = format!("{subscription}/skip_all");
    assert_eq!(admin(&first, "POST", &skip_all, "").0, 204);
    for consumer in [&mut consumer, &mut other] {
        assert_eq!(consumer.receive_text(), migrated("Consumer"));
        assert_eq!(
            consumer.receive_text(),
            "CLOSE_CONSUMER consumer_id=1 request_id=-1"
        );
    }

    first.kill();
    let first = Broker::start(folders[0].path(), &[]);
    let (mut late, response) = subscribe(&first);
    assert_eq!(response, migrated("Consumer"));
    assert!(
        late.receive_text()
            .starts_with("ERROR request_id=1 error=ServiceNotReady")
    );
    assert_eq!(subscribe(&second).1, "SUCCESS request_id=1");

    let path = format!("{MIGRATE}?migrated=false");
    assert_eq!(admin(&first, "POST", &path, &urls).0, 200);
    assert_eq!(subscribe(&first).1, "SUCCESS request_id=1");
    let namespace = "/admin/v2/namespaces/public/default/migration";
    assert_eq!(admin(&first, "POST", namespace, "true").0, 204);
    assert_eq!(subscribe(&first).1, migrated("Consumer"));
}

#[test]
fn cli_warns_once_and_retries_temporary_rejections() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let urls = r#"{"brokerServiceUrl":"pulsar://there:6650"}"#;
    let migrate = |is_migrated| {
        let path = format!("{MIGRATE}?migrated={is_migrated}");
        assert_eq!(admin(&broker, "POST", &path, urls).0, 200);
    };
    migrate(true);
    let commands: [&[&str]; 2] = [
        &["produce", "t", "-m", "x"],
        &["consume", "t", "-s", "s", "-p", "earliest", "-n", "1"],
    ];
    let mut waiting = commands.map(|command| {
        let mut command = hulse(command);
        command.args(["--url", &broker.url]).stdout(Stdio::null());
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut errors = BufReader::new(child.stderr.take().unwrap());
        let mut line = String::new();
        errors.read_line(&mut line).unwrap();
        assert!(line.contains("trying again"), "{line}");
        (child, errors)
    });
    migrate(false);
    for (child, errors) in &mut waiting {
        assert!(child.wait().unwrap().success());
        let mut rest = String::new();
        errors.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "", "the warning is logged once");
    }
}
