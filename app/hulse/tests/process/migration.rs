//! A cluster whose topics are in another one: two brokers, and clients that are sent from the first to the second.

use crate::peer::Peer;
use crate::support::{Broker, hulse};
use hulse_admin_compare::call::call;
use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

const MIGRATE: &str = "/admin/v2/clusters/standalone/migrate";

/// Status and body of a call.
fn said(broker: &Broker, method: &str, path: &str, body: &str) -> (u16, String) {
    let said = call(&broker.web, method, path, body).unwrap();
    (said.status, said.body)
}

fn subscribe(broker: &Broker) -> (Peer, String) {
    let mut consumer = Peer::connected(broker);
    consumer
        .say("SUBSCRIBE topic=\"t\" subscription=\"s\" subType=Shared consumer_id=1 request_id=1");
    let answer = consumer.hears();
    (consumer, answer)
}

#[test]
fn clients_are_sent_to_the_other_cluster_and_find_all_as_it_was_when_that_is_undone() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [first, second] = folders
        .each_ref()
        .map(|folder| Broker::start(folder.path(), &[]));
    let subscription = "/admin/v2/persistent/public/default/t/subscription/s";
    assert_eq!(said(&first, "PUT", subscription, "").0, 204);
    first.produce("t", &["left"]);
    let (mut consumer, answer) = subscribe(&first);
    assert_eq!(answer, "SUCCESS request_id=1");
    let mut producer = Peer::connected(&first);
    producer.say("PRODUCER topic=\"t\" producer_id=1 request_id=1 producer_name=\"p\"");
    assert!(producer.hears().starts_with("PRODUCER_SUCCESS"));

    let nowhere = said(&first, "GET", MIGRATE, "");
    assert_eq!(nowhere.0, 404, "{nowhere:?}");
    let path = format!("{MIGRATE}?migrated=true");
    let nowhere = said(
        &first,
        "POST",
        &path,
        r#"{"serviceUrl":"http://there:8080"}"#,
    );
    assert_eq!(nowhere.0, 400, "{nowhere:?}");
    let urls = format!(r#"{{"brokerServiceUrl":"{}"}}"#, second.url);
    assert_eq!(said(&first, "POST", &path, &urls), (200, String::new()));
    let shown = format!(r#"{{"migrated":true,"migratedClusterUrl":{urls}}}"#);
    assert_eq!(said(&first, "GET", MIGRATE, ""), (200, shown));

    let told = |kind| {
        let url = &second.url;
        format!("TOPIC_MIGRATED resource_id=1 resource_type={kind} brokerServiceUrl=\"{url}\"")
    };
    assert_eq!(producer.hears(), told("Producer"));
    assert_eq!(
        producer.hears(),
        "CLOSE_PRODUCER producer_id=1 request_id=-1"
    );
    // A message is left for it.
    let (mut other, answer) = subscribe(&first);
    assert_eq!(answer, "SUCCESS request_id=1");
    let skip_all = format!("{subscription}/skip_all");
    assert_eq!(said(&first, "POST", &skip_all, "").0, 204);
    for consumer in [&mut consumer, &mut other] {
        assert_eq!(consumer.hears(), told("Consumer"));
        assert_eq!(
            consumer.hears(),
            "CLOSE_CONSUMER consumer_id=1 request_id=-1"
        );
    }

    first.kill();
    let first = Broker::start(folders[0].path(), &[]);
    let (mut late, answer) = subscribe(&first);
    assert_eq!(answer, told("Consumer"));
    assert!(
        late.hears()
            .starts_with("ERROR request_id=1 error=ServiceNotReady")
    );
    assert_eq!(subscribe(&second).1, "SUCCESS request_id=1");

    let path = format!("{MIGRATE}?migrated=false");
    assert_eq!(said(&first, "POST", &path, &urls).0, 200);
    assert_eq!(subscribe(&first).1, "SUCCESS request_id=1");
    let namespace = "/admin/v2/namespaces/public/default/migration";
    assert_eq!(said(&first, "POST", namespace, "true").0, 204);
    assert_eq!(subscribe(&first).1, told("Consumer"));
}

#[test]
fn commands_say_that_they_are_refused_for_now_and_go_on_when_they_are_not() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let urls = r#"{"brokerServiceUrl":"pulsar://there:6650"}"#;
    let migrate = |is_migrated| {
        let path = format!("{MIGRATE}?migrated={is_migrated}");
        assert_eq!(said(&broker, "POST", &path, urls).0, 200);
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
        assert_eq!(rest, "", "it is said once");
    }
}
