//! Whether topics are in another cluster: all of a cluster, or those of a namespace.

use super::Pages;
use super::admin::{Call, is_true, json_of, refused};
use super::answer::Answer;
use hulse_model::NamespaceName;
use hulse_resources::Question;
use serde_json::{Map, Value, json};

/// Of Pulsar's `ClusterUrl`; the last two are where clients are sent.
const URLS: [&str; 4] = [
    "serviceUrl",
    "serviceUrlTls",
    "brokerServiceUrl",
    "brokerServiceUrlTls",
];

impl Pages {
    pub(super) async fn migration_page(
        &self,
        method: &str,
        cluster: &str,
        call: &Call<'_>,
    ) -> Option<Answer> {
        let cluster = cluster.to_owned();
        Some(match method {
            "GET" => self.told(Question::Migration { cluster }).await,
            "POST" => match policies_of(call) {
                Ok(policies) => {
                    let question = Question::SetMigration { cluster, policies };
                    match self.house.clerk.ask(question).await {
                        Ok(_) => Answer::nothing(200),
                        Err(no) => refused(&no),
                    }
                }
                Err(answer) => answer,
            },
            _ => return None,
        })
    }

    /// Pulsar keeps this among the namespace's local policies, and shows it among the others.
    pub(super) async fn migrate_namespace(
        &self,
        namespace: NamespaceName,
        call: &Call<'_>,
    ) -> Answer {
        match json_of(call.body) {
            Ok(value @ Value::Bool(_)) => {
                let field = "migrated";
                let question = Question::SetPolicy {
                    namespace,
                    field,
                    value,
                };
                self.done(question).await
            }
            Ok(_) => Answer::refused(400, "the body must be true or false"),
            Err(answer) => answer,
        }
    }
}

/// As Pulsar's `ClusterPolicies`. Pulsar takes a migration to nowhere, after which clients have nowhere to go.
fn policies_of(call: &Call<'_>) -> Result<Value, Answer> {
    let is_migrated = is_true(call.query, "migrated");
    let given = json_of(call.body)?;
    let mut urls = Map::new();
    for name in URLS {
        match given.get(name) {
            Some(Value::String(url)) => drop(urls.insert(name.to_owned(), json!(url))),
            None | Some(Value::Null) => {}
            Some(other) => {
                return Err(Answer::refused(400, &format!("{name} is no URL: {other}")));
            }
        }
    }
    let leads_somewhere = |name: &str| urls.get(name).is_some_and(|url| url != "");
    if is_migrated
        && !["brokerServiceUrl", "brokerServiceUrlTls"]
            .into_iter()
            .any(leads_somewhere)
    {
        return Err(Answer::refused(400, "Cluster url must not be empty"));
    }
    Ok(json!({"migrated": is_migrated, "migratedClusterUrl": urls}))
}
