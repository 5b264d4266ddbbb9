//! The loader against responses in the shape of Apache Pulsar's.

use crate::database::tests::rows;
use crate::live::{self, AdminApi, Response};
use crate::{Database, SqlError, tables_read};
use hulse_model::TopicName;
use serde_json::{Value, json};

/// Responses by the end of their path. Everything else is 404.
struct Canned(Vec<(&'static str, Response)>);

impl AdminApi for Canned {
    fn get(&self, paths: &[String]) -> Result<Vec<Response>, String> {
        let respond = |path: &String| match self.0.iter().find(|(end, _)| path.ends_with(end)) {
            Some((_, response)) => response.clone(),
            None => Response {
                status: 404,
                ..Response::default()
            },
        };
        Ok(paths.iter().map(respond).collect())
    }
}

fn ok(body: &Value) -> Response {
    Response {
        status: 200,
        body: body.to_string().into(),
        ..Response::default()
    }
}

/// One topic with two entries in ledger 3, and the rest in the open ledger 5.
fn broker(last_entry: u32) -> Canned {
    let cursor = json!({
        "markDeletePosition": "3:0", "readPosition": "5:4",
        "individuallyDeletedMessages": "[(5:-1..5:0],(5:1..5:2]]",
    });
    let internal = json!({
        "lastConfirmedEntry": format!("5:{last_entry}"), "cursors": {"a+b": cursor},
        "ledgers": [{"ledgerId": 3, "entries": 2}, {"ledgerId": 5, "entries": 0}],
    });
    let stats = json!({"subscriptions": {"a b": {"consumers": [{"consumerName": "c"}]}}});
    Canned(vec![
        ("/tenants", ok(&json!(["public"]))),
        ("/namespaces/public", ok(&json!(["public/default"]))),
        (
            "/topics?mode=ALL",
            ok(&json!(["persistent://public/default/t"])),
        ),
        ("/t/internalStats", ok(&internal)),
        ("/t/stats", ok(&stats)),
    ])
}

fn query(api: &Canned, topics: &[TopicName], query: &str) -> Result<Vec<String>, SqlError> {
    let database = Database::new(live::TABLES, u64::MAX)?;
    live::load(&database, &tables_read(live::TABLES, query)?, api, topics)?;
    rows(database, query)
}

#[test]
fn pending_entries_follow_from_the_cursor() {
    let pending = query(
        &broker(9),
        &[],
        "SELECT name, message_id, consumer_name FROM subscription_pending",
    );
    assert_eq!(pending.unwrap(), ["a b|3:1|c", "a b|5:1|c", "a b|5:3|c"]);
}

#[test]
fn an_unreadable_entry_fails_the_query() {
    let error = query(&broker(9), &[], "SELECT * FROM messages")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("ledger/3/entry/0") && error.contains("404"),
        "{error}"
    );
}

#[test]
fn a_large_broker_asks_for_a_topic() {
    let mut api = broker(100_000);
    let error = query(&api, &[], "SELECT * FROM messages")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("100000 stored entries") && error.contains("--topic"),
        "{error}"
    );
    let select = "SELECT consumer_name FROM consumers";
    assert_eq!(query(&api, &[], select).unwrap(), ["c"]);
    let names = (0..1001).map(|number| format!("t{number}")).collect();
    api.0.insert(0, ("/topics?mode=ALL", ok(&names)));
    let error = query(&api, &[], select).unwrap_err().to_string();
    assert!(
        error.contains("1000 topics") && error.contains("--topic"),
        "{error}"
    );
    assert_eq!(
        query(&api, &[TopicName::parse("t").unwrap()], select).unwrap(),
        ["c"]
    );
}
