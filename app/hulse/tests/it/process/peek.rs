//! `peek` with schemas and delays.

use crate::support::{Broker, run};
use hulse_client::schema::{Int8, KeyValue, Utf8};
use serde_json::{Value, json};

fn peek(broker: &Broker, line: &str) -> Value {
    broker.run(&format!("{line} --json")).parse().unwrap()
}

#[test]
fn each_message_is_decoded_by_its_own_schema_version() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"), &[]);
    broker.run("topics create t --partitions 1");
    broker.run("subscriptions create t s");
    let values = [json!({"shop": 7, "cents": 5}), json!({"cents": 999})];
    for (names, value) in [&["shop", "cents"][..], &["cents"]].iter().zip(&values) {
        let field = |name| json!({"name": name, "type": "int", "default": 0});
        let fields = Vec::from_iter(names.iter().map(field));
        let file = folder.path().join("order.avsc");
        let record = json!({"type": "record", "name": "Order", "fields": fields});
        std::fs::write(&file, record.to_string()).unwrap();
        broker.run(&format!("schemas create t -t avro -f {}", file.display()));
        broker.run(&format!("produce t --encode -m {value}"));
    }
    let peeked = peek(&broker, "subscriptions peek t s");
    assert_eq!(peeked[0]["decodedValue"], values[0]);
    assert_eq!(peeked[1]["decodedValue"], values[1]);
    assert_eq!(peeked[0]["value"], "\u{e}\n");
    assert_eq!(peeked[1]["valueBase64"], "zg8=");
    let table = broker.run("topics peek t");
    assert!(table.contains(r#"{"cents":999}"#), "{table}");
    assert!(!table.contains("DUE"), "{table}");

    broker.run("schemas delete t --force --yes");
    let output = run(&mut broker.command("topics peek t"));
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{warnings}");
    assert_eq!(warnings.matches("as it is").count(), 2, "{warnings}");
}

#[test]
fn a_pair_is_decoded() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = hulse_client::Client::connect(&broker.url).await.unwrap();
        let producer = client.producer("t").schema(KeyValue::separated(Utf8, Int8));
        let producer = producer.create().await.unwrap();
        producer
            .send((Some("k".to_owned()), Some(3)))
            .await
            .unwrap();
    });
    let peeked = peek(&broker, "topics peek t");
    assert_eq!(peeked[0]["decodedValue"], json!({"key": "k", "value": 3}));
}

#[test]
fn a_delayed_message_shows_when_it_is_due() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.run("produce t -m now");
    broker.run("produce t -m later --delay 1h");
    let peeked = peek(&broker, "topics peek t");
    assert_eq!(peeked[0]["deliverAt"], Value::Null);
    let due = peeked[1]["deliverAt"].as_str().unwrap();
    let time = |text: &str| text.parse::<jiff::Timestamp>().unwrap().as_second();
    let delay = time(due) - time(peeked[1]["publishTime"].as_str().unwrap());
    assert!((3590..3610).contains(&delay), "{delay}");
    let table = broker.run("topics peek t");
    assert!(table.contains("DUE") && table.contains(due), "{table}");
}
