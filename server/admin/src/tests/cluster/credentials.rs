use super::{Cluster, send};
use hulse_broker::BrokerSettings;
use hulse_util::credentials::Secret;

/// `bob:secret`.
const BOB: &str = "Authorization: Basic Ym9iOnNlY3JldA==\r\n";

fn calling_others_with(password: &str) -> BrokerSettings {
    let mut settings = BrokerSettings::default();
    let own = &mut settings.authentication;
    own.enabled = true;
    own.providers =
        vec!["org.apache.pulsar.broker.authentication.AuthenticationProviderBasic".to_owned()];
    own.password_file = Secret::new("data:,bob:abNANd1rDfiNc\nbroker:abNANd1rDfiNc");
    own.broker_client_plugin = "org.apache.pulsar.client.impl.auth.AuthenticationBasic".to_owned();
    own.broker_client_parameters = Secret::new(format!("userId:broker,password:{password}"));
    settings
}

#[tokio::test]
async fn a_broker_forwards_with_its_own_credentials() {
    let cluster = Cluster::start_with(["secret", "wrong"].map(calling_others_with), BOB).await;
    let [valid, invalid] = &cluster.nodes;
    // Each broker asks the other for its part of this list.
    let path = "/admin/v2/non-persistent/public/default";
    let anonymous = send("GET", &format!("http://{}{path}", valid.id()), "", "").await;
    assert_eq!(anonymous.status, 401);
    assert_eq!(valid.send("GET", path, "").await.status, 200);
    let reply = invalid.send("GET", path, "").await;
    assert!(
        reply.status >= 500 && reply.body.to_string().contains("401"),
        "{reply:?}"
    );
    cluster.stop().await;
}
