//! WebSocket and REST produce, on a topic's owner and on another broker.

use super::*;
use crate::tests::websocket_client::Socket;
use hulse_util::tls::Connector;
use hulse_util::tls::test_certificates::TestCa;

async fn permit(brokers: &[Broker; 2], role: &str, actions: &str) {
    let path = format!("{NAMESPACE}/permissions");
    change(&brokers[0], "POST", &format!("{path}/{role}"), actions).await;
    eventually(async || {
        call(&brokers[1], SUPERUSER, "GET", &path, "")
            .await
            .1
            .to_string()
            .contains(role)
    })
    .await;
}

fn path(kind: &str, rest: &str) -> String {
    format!("v2/{kind}/persistent/public/default/{rest}")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_socket_has_the_permissions_of_its_caller_and_loses_them() {
    let mut settings = secured();
    settings.authorization.proxy_roles = ["proxy".to_owned()].into();
    let (brokers, topics) = start_with(settings, None).await;
    for (role, actions) in [
        ("writer", r#"["produce"]"#),
        ("reader", r#"["consume"]"#),
        ("proxy", r#"["consume"]"#),
    ] {
        permit(&brokers, role, actions).await;
    }
    let web = brokers[0].web_address().to_string();
    let open = async |roles: &str, path: &str| {
        let (role, original) = roles.split_once(" for ").unwrap_or((roles, ""));
        let bearer = format!("Bearer {}", token(role));
        let headers = [
            ("authorization", &*bearer),
            ("x-original-principal", original),
        ];
        Socket::open_with(&web, path, &headers, None).await
    };
    let mut sockets = Vec::new();
    for topic in &topics {
        let (producer, consumer) = (
            path("producer", topic),
            path("consumer", &format!("{topic}/s")),
        );
        assert_eq!(Socket::open(&web, &producer).await.err(), Some(401));
        for (role, path) in [
            ("reader", &producer),
            ("proxy for writer", &producer),
            ("reader for superuser", &producer),
            ("proxy", &consumer),
            ("writer", &consumer),
            ("writer", &path("reader", topic)),
            ("writer", &format!("v3/consumer/s?topics={topic}")),
            ("guest", &"v3/consumer/s?topicsPattern=.*".to_owned()),
            (
                "reader",
                &format!("{consumer}?subscriptionType=Shared&maxRedeliverCount=1"),
            ),
        ] {
            assert_eq!(open(role, path).await.err(), Some(403), "{role}: {path}");
        }
        let mut consumer = open("proxy for reader", &consumer).await.unwrap();
        let (rest, body) = (
            format!("/topics/persistent/public/default/{topic}"),
            r#"{"messages": [{"payload": "a"}]}"#,
        );
        assert_eq!(
            call(&brokers[0], "reader", "POST", &rest, body).await.0,
            401
        );
        assert_eq!(
            call(&brokers[0], "writer", "POST", &rest, body).await.0,
            200
        );
        let mut producer = open("writer", &producer).await.unwrap();
        assert_eq!(producer.publish("b").await, "ok");
        assert_eq!(
            [consumer.consume().await, consumer.consume().await],
            ["a", "b"]
        );
        sockets.push((producer, consumer));
    }
    for role in ["writer", "reader"] {
        change(
            &brokers[0],
            "DELETE",
            &format!("{NAMESPACE}/permissions/{role}"),
            "",
        )
        .await;
    }
    for (mut producer, mut consumer) in sockets {
        assert_eq!(consumer.receive().await["closed"], 1008);
        assert_eq!(producer.publish("c").await, "send-error:8");
        assert_eq!(producer.receive().await["closed"], 1008);
    }
    for (role, response) in [
        ("writer", "AuthorizationError"),
        ("proxy", "AuthorizationError"),
        (SUPERUSER, "CONNECTED"),
    ] {
        let socket = TcpStream::connect(brokers[1].binary_address())
            .await
            .unwrap();
        let connect = format!(
            r#"CONNECT client_version="t" auth_method_name="token" auth_data="{}" original_principal="superuser" original_auth_method="hulse-gateway""#,
            token(role)
        );
        Client(socket, BytesMut::new())
            .expect(&connect, response)
            .await;
    }
    futures_util::future::join_all(brokers.map(Broker::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_with_a_client_certificate_follow_their_topic_over_tls() {
    let folder = tempfile::tempdir().unwrap();
    let (ca, mut settings) = (TestCa::new(folder.path()), secured());
    let provider = "org.apache.pulsar.broker.authentication.AuthenticationProviderTls";
    settings.authentication.providers.push(provider.to_owned());
    let tls = &mut settings.tls;
    (tls.binary_port, tls.web_port, tls.client_enabled) = (Some(0), Some(0), true);
    (tls.server, tls.client) = (ca.server_settings(), ca.client_settings(None));
    let (brokers, [_, topic]) = start_with(settings, None).await;
    permit(&brokers, "app", r#"["produce", "consume"]"#).await;
    let web = brokers[0]
        .urls()
        .into_iter()
        .find_map(|it| it.strip_prefix("https://"))
        .unwrap()
        .to_owned();
    let tls = Connector::new(&ca.client_settings(Some("app"))).unwrap();
    let open = async |path: String| {
        Socket::open_with(&web, &path, &[], Some(&tls))
            .await
            .unwrap()
    };
    let (mut reader, mut producer) = (
        open(path("reader", &topic)).await,
        open(path("producer", &topic)).await,
    );
    assert_eq!(producer.publish("before").await, "ok");
    assert_eq!(reader.consume().await, "before");
    let [gateway, owner] = brokers;
    owner.stop().await;
    assert_eq!(producer.publish("after").await, "ok");
    assert_eq!(reader.consume().await, "after");
    gateway.stop().await;
}

/// As during a rolling restart that turns authentication on.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_authentication_does_not_lend_its_credentials() {
    let (mut owner, mut unsecured) = (secured(), secured());
    owner.authentication.anonymous_role = "guest".to_owned();
    unsecured.authentication.enabled = false;
    unsecured.authorization.is_enabled = false;
    let (brokers, [protected, own]) = start_each([owner, unsecured], None).await;
    let web = brokers[1].web_address().to_string();
    for (topic, status) in [(own, None), (protected, Some(403))] {
        let opened = Socket::open(&web, &path("producer", &topic)).await;
        assert_eq!(opened.err(), status);
    }
    futures_util::future::join_all(brokers.map(Broker::stop)).await;
}
