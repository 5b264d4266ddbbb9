//! The `brokers` endpoints. The single broker is the leader and owns every bundle.

use super::HttpApi;
use super::namespaces::bundles::bundles_of;
use super::response::HttpResponse;
use super::stats::broker_stats::known_topics;
use hulse_shard::ShardRequest;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

impl HttpApi {
    /// Routes a path under `brokers`. Returns `None` if nothing matches.
    pub(super) async fn route_brokers(&self, method: &str, rest: &[&str]) -> Option<HttpResponse> {
        Some(match (method, rest) {
            ("GET", ["health" | "healthcheck"]) => self.health().await,
            ("GET", ["ready"]) => HttpResponse::text("ok".to_owned()),
            ("GET", ["version"]) => HttpResponse::text(env!("CARGO_PKG_VERSION").to_owned()),
            ("GET", ["leaderBroker"]) => HttpResponse::json(&json!({
                "serviceUrl": self.web_url,
                "brokerId": self.broker_id(),
            })),
            // There is no dynamic configuration.
            ("GET", ["configuration"]) => HttpResponse::json(&[""; 0]),
            ("GET", ["configuration", "values"]) => HttpResponse::json(&json!({})),
            ("GET", ["configuration", "runtime"]) => self.configuration(),
            ("POST", ["configuration", _, _]) => {
                HttpResponse::error(412, "Can't update non-dynamic configuration")
            }
            ("DELETE", ["configuration", _]) => {
                HttpResponse::error(412, "Can't delete non-dynamic configuration")
            }
            ("GET", ["internal-configuration"]) => self.internal_configuration(),
            ("GET", ["backlog-quota-check"]) => {
                for inbox in &self.broker.inboxes {
                    let request = |id| ShardRequest::CheckBacklogs { id };
                    self.shard_client.request(inbox, request).await;
                }
                HttpResponse::empty(204)
            }
            ("GET", [_, _, "ownedNamespaces"]) => self.owned_bundles().await,
            // The cluster name is ignored, as in Pulsar.
            ("GET", [] | [_]) => HttpResponse::json(&[self.broker_id()]),
            _ => return None,
        })
    }

    /// The bundles that contain known topics. Pulsar's endpoint calls them namespaces.
    async fn owned_bundles(&self) -> HttpResponse {
        let Ok(known) = known_topics(&self.broker).await else {
            return HttpResponse::error(503, "a shard did not respond in time");
        };
        let mut all = Map::new();
        for (namespace, topics) in known {
            let bundles = bundles_of(&self.broker, &namespace).await;
            let owned: BTreeSet<usize> =
                topics.iter().map(|topic| bundles.index_of(topic)).collect();
            for bundle in owned {
                let name = format!("{namespace}/{}", bundles.name(bundle));
                let status = json!({"broker_assignment": "shared", "is_controlled": false, "is_active": true});
                all.insert(name, status);
            }
        }
        HttpResponse::json(&all)
    }

    /// The effective configuration, with secrets hidden.
    fn configuration(&self) -> HttpResponse {
        let pairs = self.broker.settings.configuration.iter();
        let all: Map<String, Value> = pairs
            .map(|(key, value)| (key.clone(), Value::from(value.clone())))
            .collect();
        HttpResponse::json(&all)
    }

    fn internal_configuration(&self) -> HttpResponse {
        let directory = self.broker.settings.data_directory.display();
        let store = format!("hulse://{directory}");
        HttpResponse::json(&json!({
            "zookeeperServers": store,
            "configurationStoreServers": store,
            "metadataStoreUrl": store,
            "configurationMetadataStoreUrl": store,
            "ledgersRootPath": "/ledgers",
        }))
    }
}
