//! What callers without permissions can read and hold, and the set-up of the Python client's tests.

use super::*;
use std::time::Duration;

const AUTHORIZED: &str = "authorizationEnabled=true";
const SUPERUSER: &str = "superUserRoles=admin";
const ANONYMOUS: &str = "anonymousUserRole=anonymous";

fn begin(broker: &Broker, request: &str, rest: &str) -> TcpStream {
    let mut socket = TcpStream::connect(&broker.web).unwrap();
    // Less than the time after which the broker closes silent connections.
    socket
        .set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    write!(socket, "{request} HTTP/1.1\r\nHost: h\r\n{rest}").unwrap();
    socket
}

fn status(mut socket: &TcpStream) -> u16 {
    let mut line = [0; 12];
    socket.read_exact(&mut line).unwrap();
    str::from_utf8(&line[9..]).unwrap().parse().unwrap()
}

fn put(broker: &Broker, path: &str, body: &str) -> u16 {
    let (admin, length) = (bearer(&token_for("admin")), body.len());
    let rest = format!("{admin}\r\nContent-Length: {length}\r\n\r\n{body}");
    status(&begin(broker, &format!("PUT /admin/v2/{path}"), &rest))
}

#[test]
fn bodies_that_never_arrive_do_not_delay_another_role() {
    let folder = tempfile::tempdir().unwrap();
    let broker = with_tokens(folder.path(), &[AUTHORIZED, SUPERUSER, ANONYMOUS]);
    let (alice, mut open) = (bearer(&token_for("alice")), Vec::new());
    for header in ["Content-Length: 1000000", "Transfer-Encoding: chunked"].repeat(4) {
        let announced = format!("{header}\r\n\r\n");
        open.push(begin(&broker, CLUSTERS, &announced));
        open.push(begin(&broker, CLUSTERS, &format!("{alice}\r\n{announced}")));
        for (request, expected) in [
            ("POST /status.html", 405),
            ("GET /metrics", 200),
            ("GET /ui/missing", 404),
        ] {
            let socket = begin(&broker, request, &announced);
            assert_eq!(status(&socket), expected, "{request}");
            open.push(socket);
        }
    }
    let large = " ".repeat(100_000) + &format!(r#"{{"serviceUrl": "http://{}"}}"#, broker.web);
    assert_eq!(put(&broker, "clusters/standalone", &large), 200);
}

#[test]
fn many_roles_cannot_delay_one_with_more_permissions() {
    let folder = tempfile::tempdir().unwrap();
    let broker = with_tokens(folder.path(), &[AUTHORIZED, SUPERUSER]);
    let tenant = r#"{"allowedClusters": ["standalone"], "adminRoles": ["a", "b", "c", "d", "e"]}"#;
    assert_eq!(put(&broker, "tenants/t", tenant), 204);
    let send = |role: &str, request: &str, rest: &str| {
        begin(
            &broker,
            request,
            &format!("{}\r\n{rest}", bearer(&token_for(role))),
        )
    };
    let create = |role: &str, name: &str, size: usize| {
        let chunk = format!("{:x}\r\n{{{}}}", size + 2, " ".repeat(size));
        let rest = format!("Transfer-Encoding: chunked\r\n\r\n{chunk}\r\n0\r\n\r\n");
        status(&send(
            role,
            &format!("PUT /admin/v2/namespaces/t/{name}"),
            &rest,
        ))
    };
    let mut open = Vec::new();
    let mut stall = |roles: [&str; 4], request: &str, header: &str| {
        for role in roles.repeat(2) {
            let rest = format!("{header}Expect: 100-continue\r\nContent-Length: 99999\r\n\r\n");
            let mut socket = send(role, request, &rest);
            assert_eq!(status(&socket), 100);
            socket.write_all(b"{").unwrap();
            open.push(socket);
        }
    };
    let guarded = "PUT /admin/v2/namespaces/t/n";
    stall(["f", "g", "h", "i"], guarded, "X-Original-Principal: e\r\n");
    stall(["j", "k", "l", "m"], guarded, "");
    stall(["n", "o", "p", "q"], CLUSTERS, "");
    stall(["r", "s", "t", "u"], "PUT /missing", "");
    assert_eq!(create("e", "permitted", 100_000), 204);
    stall(["a", "b", "c", "d"], guarded, "");
    assert_eq!(create("e", "small", 1), 204);
    assert_eq!(create("admin", "superuser", 100_000), 204);
}

#[test]
fn metrics_roles_restrict_the_metrics_and_grant_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let (roles, authenticated) = (
        "hulse.metricsRoles=scraper,proxy",
        "authenticateMetricsEndpoint=true",
    );
    let sets = [
        AUTHORIZED,
        SUPERUSER,
        ANONYMOUS,
        roles,
        authenticated,
        "proxyRoles=proxy",
    ];
    let broker = with_tokens(folder.path(), &sets);
    assert_eq!(http(&broker, "GET /metrics", &[]).0, 401);
    for (role, original, path, expected) in [
        ("scraper", "", "/metrics", 200),
        ("admin", "", "/metrics", 200),
        ("alice", "", "/metrics", 401),
        ("alice", "", "//metrics/", 401),
        ("alice", "scraper", "/metrics", 401),
        ("proxy", "scraper", "/metrics", 200),
        ("proxy", "alice", "/metrics", 401),
        ("scraper", "", "/admin/v2/broker-stats/topics", 401),
    ] {
        let (token, original) = (
            bearer(&token_for(role)),
            format!("X-Original-Principal: {original}"),
        );
        let (status, _) = http(&broker, &format!("GET {path}"), &[&token, &original]);
        assert_eq!(status, expected, "{role} {original} {path}");
    }
    let key = format!("tokenSecretKey={KEY}");
    for half in [AUTHORIZED, authenticated] {
        let sets = [ENABLED, TOKEN, &key, roles, half];
        let (_, error) = failure(run(&mut standalone(folder.path(), &sets)));
        assert!(error.contains("hulse.metricsRoles needs"), "{error}");
    }
}

#[test]
fn an_anonymous_broker_leaves_the_default_namespace_to_a_superuser() {
    let folder = tempfile::tempdir().unwrap();
    let admin = bearer(&token_for("admin"));
    let broker = with_tokens(folder.path(), &[AUTHORIZED, SUPERUSER, ANONYMOUS]);
    assert_eq!(
        http(&broker, "GET /admin/v2/brokers/health", &[&admin]).0,
        200
    );
    let cluster = format!(r#"{{"serviceUrl": "http://{}/"}}"#, broker.web);
    let policies = r#"{"auth_policies": {"namespace_auth": {"anonymous": ["produce", "consume"]}},
        "replication_clusters": ["standalone"]}"#;
    assert_eq!(put(&broker, "clusters/standalone", &cluster), 200);
    for (path, body) in [
        ("tenants/public", r#"{"allowedClusters": ["standalone"]}"#),
        ("namespaces/public/default", policies),
    ] {
        assert_eq!(put(&broker, path, body), 204, "{path}");
    }
    broker.produce("t", &["m"]);
    for set in [
        "anonymousUserRole=",
        "anonymousUserRole=admin",
        "authorizationEnabled=false",
        "brokerClientAuthenticationPlugin=token",
    ] {
        let folder = tempfile::tempdir().unwrap();
        let broker = with_tokens(folder.path(), &[AUTHORIZED, SUPERUSER, ANONYMOUS, set]);
        assert_eq!(
            put(&broker, "namespaces/public/default", policies),
            409,
            "{set}"
        );
    }
}

#[test]
fn java_options_name_the_password_file_unless_the_key_does() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join(".htpasswd");
    // From `openssl passwd -apr1 secret`, after a byte order mark.
    std::fs::write(&file, "\u{feff}bob:$apr1$ncZSrHGh$HFM/oGoN9V/KaLakBousw/\n").unwrap();
    let property = "-Dpulsar.auth.basic.conf";
    let options = format!("{property}=/earlier -Xmx1g  {property}={}", file.display());
    let basic = TOKEN.replace("Token", "Basic");
    for (variable, set, expected) in [
        ("PULSAR_EXTRA_OPTS", "basicAuthConf=", 200),
        ("PULSAR_MEM", ENABLED, 200),
        ("PULSAR_EXTRA_OPTS", "basicAuthConf=data:,#", 401),
    ] {
        let mut command = standalone(&folder.path().join("data"), &[ENABLED, &basic, set]);
        let broker = Broker::spawn(
            command
                .env(variable, &options)
                .stderr(std::process::Stdio::null()),
        );
        let (status, _) = http(
            &broker,
            CLUSTERS,
            &["Authorization: Basic Ym9iOnNlY3JldA=="],
        );
        assert_eq!(status, expected, "{variable} {set}");
    }
}
