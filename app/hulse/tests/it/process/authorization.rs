//! Permissions: every route and command against Apache Pulsar's outcomes, revocation, and what
//! Pulsar does not have.

use crate::peer::Peer;
use crate::support::{Broker, failure, run, standalone};
use hulse_admin_compare::authorization::{Matrix, SUPERUSER, settings, token};
use hulse_admin_compare::http::call_with_headers;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata};
use serde_json::{Value, json};
use std::io::Read;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

const PRODUCER: &str = r#"PRODUCER topic="t/n/a" producer_id=1 request_id=1"#;
const SUBSCRIBE: &str =
    r#"SUBSCRIBE topic="t/n/a" subscription="s" subType=Shared consumer_id=1 request_id=2"#;
const WATCH: &str =
    r#"WATCH_TOPIC_LIST namespace="t/n" topics_pattern=".*" watcher_id=1 request_id=3"#;
const BOTH: &str = r#"["produce","consume"]"#;

struct Secured(Broker);

impl Secured {
    fn start(data: &Path, stderr: Stdio) -> Secured {
        let settings = settings();
        let settings = Vec::from_iter(settings.iter().map(String::as_str));
        Secured(Broker::spawn(standalone(data, &settings).stderr(stderr)))
    }

    /// Tenants `t` and `u` have the admins `t-admin` and `u-admin`, a namespace `n` and a topic `a`.
    fn with_tenants(data: &Path, stderr: Stdio) -> Secured {
        let broker = Secured::start(data, stderr);
        for tenant in ["t", "u"] {
            let info = json!({"adminRoles": [format!("{tenant}-admin")], "allowedClusters": ["standalone"]});
            broker.change("PUT", &format!("tenants/{tenant}"), &info.to_string());
            broker.change("PUT", &format!("namespaces/{tenant}/n"), "");
            broker.change("PUT", &format!("persistent/{tenant}/n/a"), "");
        }
        broker
    }

    fn call(&self, role: &str, method: &str, path: &str, body: &str) -> (u16, Value) {
        let header = format!("Authorization: Bearer {}\r\n", token(role));
        let path = match path.starts_with('/') {
            true => path.to_owned(),
            false => format!("/admin/v2/{path}"),
        };
        let response = call_with_headers(&self.0.web, method, &path, &header, body).unwrap();
        (
            response.status,
            serde_json::from_str(&response.body).unwrap_or_default(),
        )
    }

    fn change(&self, method: &str, path: &str, body: &str) {
        let (status, reason) = self.call(SUPERUSER, method, path, body);
        assert_eq!(status, 204, "{method} {path}: {reason}");
    }

    fn get(&self, path: &str) -> Value {
        let (status, body) = self.call(SUPERUSER, "GET", path, "");
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    fn connect(&self, role: &str) -> Peer {
        let mut peer = Peer::without_handshake(&self.0);
        let credentials = format!(r#"auth_method_name="token" auth_data="{}""#, token(role));
        let connect = format!(r#"CONNECT client_version="test" protocol_version=21 {credentials}"#);
        peer.expect(&connect, "CONNECTED");
        peer
    }
}

#[test]
fn every_route_and_command_is_authorized_as_in_pulsar() {
    let folder = tempfile::tempdir().unwrap();
    let Secured(broker) = Secured::start(folder.path(), Stdio::null());
    let matrix = Matrix {
        binary: &broker.binary,
        web: &broker.web,
        tenant: "t",
        routes: include_str!("../../../../../docs/reference/status/routes.tsv"),
        commands: include_str!("../../../../../docs/reference/status/commands.tsv"),
    };
    let recorded = include_str!("../../data/authorization-of-pulsar-4.0.8.tsv");
    let problems = matrix.compare(
        recorded,
        include_str!("../../../../../docs/reference/differences/authorization.tsv"),
    );
    let problems = problems.unwrap();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn revocation_closes_only_what_is_no_longer_permitted() {
    let folder = tempfile::tempdir().unwrap();
    let mut broker = Secured::with_tenants(folder.path(), Stdio::piped());
    let mut stderr = broker.0.stderr();
    broker.change("POST", "namespaces/t/n/permissions/app", BOTH);
    let (mut app, mut admin) = (broker.connect("app"), broker.connect("t-admin"));
    admin.expect(WATCH, "WATCH_TOPIC_LIST_SUCCESS");
    app.expect(PRODUCER, "PRODUCER_SUCCESS");
    for (path, restrict, restore) in [
        ("permissions/app", r#"["produce"]"#, BOTH),
        ("permissions/subscription/s", r#"["other"]"#, "[]"),
        ("subscriptionAuthMode", r#""Prefix""#, r#""None""#),
    ] {
        app.expect(SUBSCRIBE, "SUCCESS request_id=2");
        broker.change("POST", &format!("namespaces/t/n/{path}"), restrict);
        assert!(app.receive_text().starts_with("CLOSE_CONSUMER"), "{path}");
        app.expect(SUBSCRIBE, "AuthorizationError");
        broker.change("POST", &format!("namespaces/t/n/{path}"), restore);
    }
    broker.change("DELETE", "namespaces/t/n/permissions/app", "");
    assert!(app.receive_text().starts_with("CLOSE_PRODUCER"));
    app.expect(PRODUCER, "AuthorizationError");
    admin.expect("PING", "PONG");
    broker.change("POST", "tenants/t", r#"{"allowedClusters":["standalone"]}"#);
    assert_eq!(admin.receive_text(), "closed");
    assert_eq!(broker.call("t-admin", "GET", "namespaces/t", "").0, 401);

    drop((app, admin));
    broker.0.signal("TERM");
    let mut log = String::new();
    stderr.read_to_string(&mut log).unwrap();
    for parts in [
        [
            "admin change",
            r#"role "superuser": DELETE /admin/v2/namespaces/t/n/permissions/app"#,
        ],
        [
            "disconnected",
            r#"role "app": this needs the permission to produce"#,
        ],
        [
            "refused a request",
            r#"role "app": subscription s is reserved"#,
        ],
        ["refused", r#"role "t-admin": GET /admin/v2/namespaces/t"#],
    ] {
        let is_logged = |line: &str| parts.iter().all(|part| line.contains(part));
        assert!(log.lines().any(is_logged), "{parts:?} is not in:\n{log}");
    }
}

#[test]
fn grants_are_listed_survive_a_restart_and_end_with_their_topic() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    broker.change("PUT", "persistent/t/n/p/partitions", "2");
    let grant = |topic, role| json!({"topic": topic, "role": role, "actions": ["produce"]});
    let grants = json!([
        grant("t/n/a", "app"),
        grant("t/n/p", "app"),
        grant("t/n/p-partition-0", "app"),
        grant("t/n/p-partition-1", "other"),
    ]);
    broker.change(
        "POST",
        "namespaces/grantPermissionsOnTopics",
        &grants.to_string(),
    );
    broker.change(
        "POST",
        "namespaces/t/n/permissions/subscription/s",
        r#"["x","y"]"#,
    );
    broker.change("DELETE", "namespaces/t/n/permissions/s/x", "");
    broker.0.kill();

    let broker = Secured::start(folder.path(), Stdio::null());
    broker.connect("app").expect(PRODUCER, "PRODUCER_SUCCESS");
    assert_eq!(
        broker.get("namespaces/t/n/permissions/subscription"),
        json!({"s": ["y"]})
    );
    let on_topics = || broker.get("namespaces/t/n")["auth_policies"]["destination_auth"].take();
    let revoked = json!([{"topic": "t/n/p", "role": "app"}]);
    broker.change(
        "POST",
        "namespaces/revokePermissionsOnTopics",
        &revoked.to_string(),
    );
    let left = json!({
        "persistent://t/n/a": {"app": ["produce"]},
        "persistent://t/n/p-partition-1": {"other": ["produce"]},
    });
    assert_eq!(on_topics(), left);
    broker.change("DELETE", "persistent/t/n/a?force=true", "");
    broker.change("DELETE", "persistent/t/n/p/partitions", "");
    assert_eq!(on_topics(), json!({}));
    broker.connect("app").expect(PRODUCER, "AuthorizationError");
}

#[test]
fn the_checked_target_is_the_one_that_the_handler_uses() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    broker.change("POST", "namespaces/t/n/permissions/app", r#"["consume"]"#);
    broker.change("PUT", "persistent/t/n/a/subscription/team%252Fs", "");
    broker.change(
        "POST",
        "namespaces/t/n/permissions/subscription/team%2Fs",
        r#"["other"]"#,
    );
    broker.change("PUT", "persistent/t/n/x%20y", "");
    broker.change("POST", "persistent/t/n/x%20y/permissions/one", BOTH);
    let grant = |topic| json!({"topic": topic, "role": "app", "actions": ["consume"]});
    let (foreign, mixed) = (
        json!([grant("u/n/a")]),
        json!([grant("t/n/a"), grant("u/n/a")]),
    );
    let (foreign, mixed) = (foreign.to_string(), mixed.to_string());
    for (role, method, path, body, status) in [
        (
            "app",
            "POST",
            "persistent/t/n/a/subscription/team%252Fs/skip_all",
            "",
            401,
        ),
        (
            "app",
            "POST",
            "persistent/t/n/a/subscription/team%2Fs/skip_all",
            "",
            401,
        ),
        (
            "app",
            "POST",
            "persistent/t/n/a/all_subscription/expireMessages/1",
            "",
            401,
        ),
        ("app", "POST", "namespaces/t/n/clearBacklog", "", 403),
        (
            "app",
            "POST",
            "namespaces/t/n/clearBacklog/team%2Fs",
            "",
            403,
        ),
        (
            "app",
            "POST",
            "namespaces/t/n/unsubscribe/team%2Fs",
            "",
            403,
        ),
        ("app", "POST", "namespaces/t/n/clearBacklog/s", "", 204),
        ("one", "GET", "persistent/t/n/x+y/stats", "", 200),
        ("one", "GET", "persistent/t/n/x%2By/stats", "", 401),
        ("t-admin", "GET", "persistent/%75/n/a/stats", "", 401),
        ("t-admin", "GET", "persistent/t/..%2Fu%2Fn/a/stats", "", 412),
        ("t-admin", "GET", "namespaces/t%2F..%2Fu", "", 401),
        (
            "t-admin",
            "GET",
            "namespaces/standalone/antiAffinity/g?tenant=u&tenant=t",
            "",
            401,
        ),
        (
            "t-admin",
            "POST",
            "namespaces/grantPermissionsOnTopics",
            &foreign,
            401,
        ),
        (
            "t-admin",
            "POST",
            "namespaces/grantPermissionsOnTopics",
            &mixed,
            400,
        ),
        (
            "t-admin",
            "POST",
            "namespaces/revokePermissionsOnTopics",
            &foreign,
            401,
        ),
        (
            "t-admin",
            "PUT",
            "persistent/t/n/a/shadowTopics",
            r#"["u/n/a"]"#,
            401,
        ),
    ] {
        let (found, reason) = broker.call(role, method, path, body);
        assert_eq!(found, status, "{method} {path}: {reason}");
    }
    assert_eq!(broker.get("persistent/u/n/a/permissions"), json!({}));
}

#[test]
fn a_dead_letter_policy_needs_the_permissions_on_its_target() {
    const LIMIT: (&str, &str) = ("hulse.dead-letter.max-deliveries", "1");
    const TARGET: &str = "hulse.dead-letter.topic";
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    broker.change("POST", "persistent/t/n/a/permissions/app", BOTH);
    broker.change("POST", "namespaces/u/n/permissions/app", r#"["produce"]"#);
    broker.change("PUT", "persistent/t/n/a/subscription/s", "");
    let mut app = broker.connect("app");
    let denied: [&[(&str, &str)]; 4] = [
        &[LIMIT],
        &[LIMIT, (TARGET, "public/default/a")],
        &[LIMIT, (TARGET, "u/n/a"), (TARGET, "public/default/a")],
        &[
            LIMIT,
            (TARGET, "u/n/a"),
            ("hulse.dead-letter.initial-subscription", "i"),
        ],
    ];
    let path = "persistent/t/n/a/subscription/s/properties";
    for policy in denied {
        let pairs = policy
            .iter()
            .map(|(key, value)| format!(r#"{{key="{key}" value="{value}"}}"#));
        let pairs = Vec::from_iter(pairs).join(" ");
        let subscribe = format!("{SUBSCRIBE} subscription_properties=[{pairs}]");
        app.expect(&subscribe, "AuthorizationError");
        let properties = Value::from_iter(policy.iter().copied());
        assert_eq!(
            broker.call("app", "PUT", path, &properties.to_string()).0,
            403
        );
        let body = json!({"properties": properties}).to_string();
        assert_eq!(
            broker
                .call("app", "PUT", "persistent/t/n/a/subscription/new", &body)
                .0,
            403
        );
    }

    let policy = Value::from_iter([
        LIMIT,
        (TARGET, "u/n/a"),
        ("hulse.dead-letter-role", SUPERUSER),
    ]);
    assert_eq!(broker.call("app", "PUT", path, &policy.to_string()).0, 204);
    assert_eq!(broker.get(path)["hulse.dead-letter-role"], "app");
    broker.change("DELETE", "namespaces/u/n/permissions/app", "");
    app.expect(SUBSCRIBE, "SUCCESS");
    app.expect(PRODUCER, "PRODUCER_SUCCESS");
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..Default::default()
    };
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..Default::default()
    };
    app.publish(send, &encode_entry(&metadata, b"x"));
    assert!(matches!(app.receive(), Some(Cmd::SendReceipt(_))));
    app.expect("FLOW consumer_id=1 messagePermits=10", "MESSAGE");
    app.send_text("REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=1");
    let why = || {
        broker
            .get("/hulse/why/persistent/t/n/a?subscription=s")
            .to_string()
    };
    eventually(|| why().contains("this needs the permission to produce on persistent://u/n/a"));
    let moved = || broker.get("persistent/u/n/a/stats")["msgInCounter"].take();
    assert_eq!(moved(), 0);
    broker.change("POST", "namespaces/u/n/permissions/app", r#"["produce"]"#);
    eventually(|| moved() == 1);
}

#[test]
fn warnings_need_the_permissions_of_statistics() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    broker.change("PUT", "persistent/t/n/b", "");
    broker.change("POST", "persistent/t/n/a/permissions/app", BOTH);
    let scopes = ["", "/t/n", "/persistent/t/n/a", "/persistent/t/n/b"];
    for (role, allowed) in [
        (SUPERUSER, [true, true, true, true]),
        ("t-admin", [false, true, true, true]),
        ("app", [false, false, true, false]),
        ("u-admin", [false, false, false, false]),
    ] {
        let may_list = |scope| {
            broker
                .call(role, "GET", &format!("/hulse/warnings{scope}"), "")
                .0
                == 200
        };
        assert_eq!(scopes.map(may_list), allowed, "{role}");
        for path in ["namespaces/t/n", "persistent/t/n/a"] {
            let status = broker
                .call(role, "POST", &format!("{path}/silencedWarnings"), "[]")
                .0;
            assert_eq!(status == 204, allowed[1], "{role} {path}");
        }
    }
}

#[test]
fn controlling_a_subscription_needs_its_permission_and_a_redrive_those_of_both_topics() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    broker.change("PUT", "persistent/t/n/a/subscription/s", "");
    for (role, actions) in [
        ("producer", r#"["produce"]"#),
        ("app", r#"["consume"]"#),
        ("other", BOTH),
    ] {
        broker.change(
            "POST",
            &format!("persistent/t/n/a/permissions/{role}"),
            actions,
        );
    }
    broker.change(
        "POST",
        "namespaces/t/n/permissions/subscription/s",
        r#"["app"]"#,
    );
    let is_allowed = |role, route: &str| {
        let path = format!("/hulse/control/persistent/t/n/a/subscription/s/{route}");
        ![401, 403].contains(&broker.call(role, "POST", &path, "").0)
    };
    for route in ["pause", "resume", "release", "skip?message=1:1"] {
        let allowed =
            ["app", "t-admin", "producer", "other", "u-admin"].map(|role| is_allowed(role, route));
        assert_eq!(allowed, [true, true, false, false, false], "{route}");
    }
    let redrive = "redrive?from=u/n/a";
    assert!(!is_allowed("t-admin", redrive) && !is_allowed("u-admin", redrive));
    broker.change("POST", "persistent/u/n/a/permissions/app", r#"["consume"]"#);
    assert!(!is_allowed("app", redrive));
    broker.change("POST", "persistent/t/n/a/permissions/app", BOTH);
    assert!(is_allowed("app", redrive));

    // These publish, withhold or discard the dead letters of another topic's subscription.
    let path = format!("/hulse/control/persistent/t/n/a/subscription/s/{redrive}");
    let (_, started) = broker.call("app", "POST", &path, "");
    let cursor = started["subscription"].as_str().unwrap();
    for route in ["clearBacklog", "unsubscribe"] {
        let path = format!("namespaces/u/n/{route}/{cursor}");
        assert_eq!(broker.call("u-admin", "POST", &path, "").0, 403, "{path}");
    }
    let cursor = format!("persistent/u/n/a/subscription/{cursor}");
    for role in ["other", "producer", "auditor"] {
        let path = format!("persistent/u/n/a/permissions/{role}");
        broker.change("POST", &path, r#"["consume"]"#);
    }
    for (path, body) in [
        (format!("{cursor}/resetcursor"), r#""earliest""#),
        (format!("{cursor}/resetcursor/0"), ""),
        (format!("{cursor}/skip/1"), ""),
        (format!("{cursor}/skip_all"), ""),
        (format!("/hulse/control/{cursor}/pause"), ""),
        (format!("/hulse/control/{cursor}/resume"), ""),
    ] {
        let roles = ["app", "other", "producer", "auditor", "u-admin"];
        let statuses = roles.map(|role| broker.call(role, "POST", &path, body).0);
        assert_eq!(statuses, [204, 403, 403, 403, 403], "{path}");
    }
    for (method, path, body) in [
        ("POST", format!("{cursor}/expireMessages/1"), ""),
        ("POST", format!("{cursor}/expireMessages"), r#""latest""#),
        (
            "POST",
            format!("{cursor}/replicatedSubscriptionStatus"),
            "true",
        ),
        (
            "POST",
            format!("/hulse/control/{cursor}/skip?message=1:1"),
            "",
        ),
        ("POST", format!("/hulse/control/{cursor}/release"), ""),
        ("DELETE", cursor.clone(), ""),
    ] {
        let status = |role| broker.call(role, method, &path, body).0;
        assert_eq!(status("auditor"), 403, "{path}");
        assert!(![401, 403].contains(&status("app")), "{path}");
    }

    // A client cannot hide a message from the other subscriptions.
    let mut app = broker.connect("app");
    app.expect(PRODUCER, "PRODUCER_SUCCESS");
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        replicate_to: vec!["hulse.subscription:s".to_owned()],
        ..Default::default()
    };
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..Default::default()
    };
    app.publish(send, &encode_entry(&metadata, b"x"));
    assert!(
        app.receive_text()
            .contains("Only brokers may address a message")
    );
}

#[test]
fn only_a_broker_can_record_the_origin_of_a_dead_letter() {
    use hulse_pulsar_wire::dead_letter::{self, Origin, UserFields};
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    broker.change("PUT", "persistent/t/n/a/subscription/s", "");
    broker.change("PUT", "persistent/t/n/a-s-DLQ", "");
    broker.change("POST", "persistent/t/n/a-s-DLQ/permissions/app", BOTH);
    let origin = Origin {
        topic: "persistent://t/n/a".to_owned(),
        subscription: "s".to_owned(),
        ..Origin::default()
    };
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(4_000_000_000_000),
        ..Default::default()
    };
    let entry = dead_letter::encode_entry(&metadata, UserFields::default(), Some(&origin), b"x");
    for (role, waiting) in [("app", 0), (SUPERUSER, 1)] {
        let mut peer = broker.connect(role);
        peer.expect(
            r#"PRODUCER topic="t/n/a-s-DLQ" producer_id=1 request_id=1"#,
            "PRODUCER_SUCCESS",
        );
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(0),
            ..Default::default()
        };
        peer.publish(send, &entry);
        assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
        let listing = broker.get("/hulse/control/persistent/t/n/a/subscription/s/dead-letters");
        assert_eq!(listing["waiting"], waiting, "{role}");
    }
}

#[test]
fn dead_letters_are_read_and_changed_only_with_the_grants_of_all_their_topics() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    let grant = |topic: &str, actions| {
        let path = format!("persistent/t/n/{topic}/permissions/app");
        broker.change("POST", &path, actions);
    };
    let statuses = || {
        let routes = [
            ("GET", "dead-letters"),
            ("POST", "redrive?dryRun=true"),
            ("POST", "discard?dryRun=true"),
            ("POST", "redrive"),
            ("POST", "discard"),
        ];
        routes.map(|(method, route)| {
            let path = format!("/hulse/control/persistent/t/n/a/subscription/s/{route}");
            broker.call("app", method, &path, "").0
        })
    };
    let policy = r#"{"properties":{"hulse.dead-letter.max-deliveries":"1","hulse.dead-letter.topic":"t/n/failed"}}"#;
    broker.change("PUT", "persistent/t/n/a/subscription/s", policy);
    grant("a", BOTH);
    assert_eq!(statuses(), [200, 403, 403, 403, 403]);
    broker.change("PUT", "persistent/t/n/failed", "");
    broker.change("PUT", "persistent/t/n/a-s-DLQ", "");
    grant("failed", r#"["consume"]"#);
    assert_eq!(statuses(), [403; 5]);
    assert_eq!(broker.get("persistent/t/n/failed/subscriptions"), json!([]));
    grant("a-s-DLQ", r#"["consume"]"#);
    assert_eq!(statuses(), [200; 5]);
    grant("a", r#"["consume"]"#);
    assert_eq!(statuses(), [200, 200, 200, 403, 403]);
    let absent = "/hulse/control/persistent/t/n/a/subscription/s/dead-letters?from=u/n/absent";
    assert_eq!(broker.call("app", "GET", absent, "").0, 403);
}

#[track_caller]
fn eventually(condition: impl Fn() -> bool) {
    hulse_test_servers::wait_until(Duration::from_secs(30), condition).unwrap();
}

#[test]
fn authorization_that_cannot_be_enforced_stops_the_start() {
    let folder = tempfile::tempdir().unwrap();
    for (setting, reason) in [
        (
            "authenticationEnabled=false",
            "needs authenticationEnabled=true",
        ),
        (
            "authorizationProvider=org.example.Provider",
            "org.example.Provider is not supported",
        ),
    ] {
        let mut command = standalone(
            folder.path(),
            &Vec::from_iter(settings().iter().map(String::as_str)),
        );
        let (code, message) = failure(run(command.args(["--set", setting])));
        assert!(code != Some(0) && message.contains(reason), "{message}");
    }
}

#[test]
fn superusers_change_at_runtime_but_none_removes_itself() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Secured::with_tenants(folder.path(), Stdio::null());
    let set = |role, roles: &str| {
        broker
            .call(
                role,
                "POST",
                &format!("brokers/configuration/superUserRoles/{roles}"),
                "",
            )
            .0
    };
    assert_eq!([set("new", "new"), set(SUPERUSER, "new")], [401, 412]);
    assert_eq!(set(SUPERUSER, &format!("{SUPERUSER},new")), 200);
    let mut old = broker.connect(SUPERUSER);
    old.expect(PRODUCER, "PRODUCER_SUCCESS");
    assert_eq!(set("new", "new"), 200);
    assert!(old.receive_text().starts_with("CLOSE_PRODUCER"));
    broker.0.kill();
    let log = tempfile::NamedTempFile::new().unwrap();
    let broker = Secured::start(folder.path(), log.reopen().unwrap().into());
    assert!(
        std::fs::read_to_string(&log)
            .unwrap()
            .contains("overrides superUserRoles with")
    );
    for role in [SUPERUSER, "t-admin"] {
        assert_eq!(broker.call(role, "POST", "brokers/shutdown", "").0, 401);
    }
}
