//! Apache's Debezium connector copies the changes of a PostgreSQL table to a topic.

use super::local_runner::Runners;
use super::postgres::Postgres;
use crate::support::pulsar::REFERENCE;
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use xtask::workspace::Workspace;

/// Fails unless the topic has each change once and in order.
pub fn run(workspace: &Workspace) -> Result<()> {
    let database = Postgres::start()?;
    let runners = &mut Runners::new(workspace, "debezium")?;
    let config = json!({
        "archive": runners.jars.join(format!("pulsar-io-debezium-postgres-{REFERENCE}.jar")),
        "topicName": "changes",
        "configs": {
            "database.hostname": "127.0.0.1", "database.port": database.port.to_string(),
            "database.user": "postgres", "database.dbname": "postgres",
            "database.server.name": "shop", "plugin.name": "pgoutput",
        },
    });
    database.run("CREATE TABLE items (id int PRIMARY KEY, name text)")?;
    database.run("INSERT INTO items VALUES (1, 'nut'), (2, 'bolt')")?;
    let connector = runners.start("source", config.clone())?;
    expect(runners, "r", 1, &json!({"id": 1, "name": "nut"}))?;
    expect(runners, "r", 2, &json!({"id": 2, "name": "bolt"}))?;
    database.run("INSERT INTO items VALUES (3, 'nail')")?;
    expect(runners, "c", 3, &json!({"id": 3, "name": "nail"}))?;
    database.run("UPDATE items SET name = 'screw' WHERE id = 2")?;
    expect(runners, "u", 2, &json!({"id": 2, "name": "screw"}))?;
    database.run("DELETE FROM items WHERE id = 1")?;
    expect(runners, "d", 1, &Value::Null)?;
    database.run("ALTER TABLE items ADD size int; INSERT INTO items VALUES (4, 'pin', 8)")?;
    let position = expect(runners, "c", 4, &json!({"id": 4, "name": "pin", "size": 8}))?;

    wait_for_offset(runners, &position)?;
    runners.broker.kill_and_start(&[])?;
    database.run("INSERT INTO items VALUES (5, 'peg', 9)")?;
    let position = expect(runners, "c", 5, &json!({"id": 5, "name": "peg", "size": 9}))?;

    // Without its offsets, the new connector would begin with a snapshot.
    wait_for_offset(runners, &position)?;
    drop(connector);
    runners.broker.kill_and_start(&[])?;
    database.run("INSERT INTO items VALUES (6, 'rod', 7)")?;
    let _connector = runners.start("source", config)?;
    expect(runners, "c", 6, &json!({"id": 6, "name": "rod", "size": 7})).map(drop)
}

/// Checks the next change, and returns its position in PostgreSQL's log.
fn expect(runners: &mut Runners, operation: &str, id: u32, row: &Value) -> Result<Value> {
    let message = runners.next("shop.public.items")?;
    let (key, change) = (&message["key"], &message["value"]);
    ensure!(
        key["id"] == id && change["op"] == operation && change["after"] == *row,
        "expected {operation} of {id} with {row}, found {message}"
    );
    Ok(change["source"]["lsn"].clone())
}

/// A kill before the connector has stored this position would repeat the change.
fn wait_for_offset(runners: &mut Runners, position: &Value) -> Result<()> {
    while runners.next("source-debezium-offset-topic")?["lsn"] != *position {}
    Ok(())
}
