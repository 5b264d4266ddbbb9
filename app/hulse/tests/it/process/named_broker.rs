//! A command acts on the broker that was named, or on none.

use crate::peer::Peer;
use crate::support::{Broker, failure, hulse, run, text};
use hulse_test_servers::Proxy;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use tempfile::TempDir;

const TOPICS: &str = "/admin/v2/persistent/public/default";

/// A broker, and one that advertises the first one's port, as a container's does on its host.
fn other_and_named(folder: &TempDir) -> (Broker, Broker) {
    let other = Broker::start(&folder.path().join("other"), &[]);
    let listeners = format!("advertisedListeners=own:{}", other.url);
    let settings = [&listeners, "internalListenerName=own"];
    (
        other,
        Broker::start(&folder.path().join("named"), &settings),
    )
}

#[test]
fn every_command_works_through_one_forwarded_web_port() {
    let folder = tempfile::tempdir().unwrap();
    let (other, named) = other_and_named(&folder);
    let port = Proxy::start(&named.web).unwrap();
    let url = format!("http://{}", port.address());
    let command = |line: &str| {
        text(run(
            hulse(&Vec::from_iter(line.split(' '))).args(["--url", &url])
        ))
    };
    command("topics create t --partitions 2");
    command("subscriptions create t s");
    command("produce t -m one");
    assert_eq!(command("tail t --from earliest --exit"), "one\n");
    assert_eq!(command("consume t -s s -n 1"), "one\n");
    text(run(&mut hulse(&[
        "pulsar-client",
        "--url",
        &url,
        "produce",
        "u",
        "-m",
        "x",
    ])));
    assert_eq!(named.get(&format!("{TOPICS}/u/stats")).0, 200);
    assert_eq!(other.get(TOPICS).1, "[]");
}

#[test]
fn an_advertised_address_that_leads_to_another_broker_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let (other, named) = other_and_named(&folder);
    let web = format!("http://{}", named.web);
    // With two hosts, a command only looks topics up over HTTP.
    let two_hosts = format!("{web},{}", named.web);
    for (arguments, expected) in [
        (&["produce", "t", "-m", "x", "--url", &two_hosts][..], 6),
        (&["consume", "t", "-s", "s", "--url", &two_hosts], 6),
        (&["record", "--listen", "127.0.0.1:0", "--to", &web], 2),
        (
            &["lens", "proxy", "--listen", "127.0.0.1:0", "--to", &web],
            2,
        ),
        (&["bench", "--pid", "1", "--url", &web], 2),
    ] {
        let (code, error) = failure(run(&mut hulse(arguments)));
        assert!(
            code == Some(expected) && error.contains(&format!("advertises {}", other.binary)),
            "{arguments:?}: {code:?} {error}"
        );
    }
    assert_eq!(other.get(TOPICS).1, "[]");
}

#[test]
fn a_url_with_several_hosts_works_while_the_first_hangs() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let hung = hung.local_addr().unwrap();
    for (topic, url) in [
        ("t", format!("http://{hung},{}", broker.web)),
        ("u", format!("pulsar://{hung},{}", broker.binary)),
    ] {
        text(run(&mut hulse(&["topics", "create", topic, "--url", &url])));
        assert_eq!(broker.get(&format!("{TOPICS}/{topic}/stats")).0, 200);
    }
}

#[test]
fn a_redirect_to_another_broker_is_not_followed_and_an_error_names_its_address() {
    let folder = tempfile::tempdir().unwrap();
    let other = Broker::start(folder.path(), &[]);
    other.run("topics create t");
    for (target, cause) in [
        (other.web.clone(), "advertises"),
        ("127.0.0.1:1".to_owned(), "redirects to http://"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (url, location) = (
            format!("http://{}", listener.local_addr().unwrap()),
            target.clone(),
        );
        // Like Apache Pulsar in a container, whose own port is 1.
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let lines = BufReader::new(&socket).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
                let response = match head[0].split(' ').nth(1).unwrap() {
                    "/admin/v2/brokers" => "200 OK\r\n\r\n[\"localhost:1\"]".to_owned(),
                    path => format!("307 Moved\r\nLocation: http://{location}{path}\r\n\r\n"),
                };
                let _ = write!(socket, "HTTP/1.0 {response}");
            }
        });
        let (code, error) = failure(run(&mut hulse(&[
            "topics", "delete", "t", "-y", "--url", &url,
        ])));
        assert!(
            code == Some(6) && error.contains(cause) && error.contains(&target),
            "{error}"
        );
    }
    assert_eq!(other.get(&format!("{TOPICS}/t/stats")).0, 200);
}

#[test]
fn a_configuration_that_fails_to_name_its_broker_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("client.conf");
    for content in [
        "webserviceurl=http://127.0.0.1:1",
        "\u{200b}webServiceUrl=http://127.0.0.1:1",
        "export webServiceUrl=http://127.0.0.1:1",
        "webServiceUrl=",
        "#webServiceUrl=http://127.0.0.1:1",
        "authPlugin=token",
        "",
        "http://127.0.0.1:1",
        r#"{"url": "pulsar://127.0.0.1:1"}"#,
    ] {
        std::fs::write(&file, content).unwrap();
        for arguments in [
            &["topics", "list"][..],
            &["produce", "t"],
            &["pulsar-admin", "topics", "list", "a/b"],
        ] {
            let (_, error) = failure(run(hulse(arguments).env("PULSAR_CLIENT_CONF", &file)));
            assert!(error.contains("names no broker"), "{content}: {error}");
        }
    }
}

#[test]
fn the_binary_protocol_on_the_web_port_authenticates_by_itself() {
    use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
    let (folder, settings) = (tempfile::tempdir().unwrap(), settings());
    let broker = Broker::start(
        folder.path(),
        &Vec::from_iter(settings.iter().map(String::as_str)),
    );
    let upgrade = |headers: &str| {
        let mut socket = TcpStream::connect(&broker.web).unwrap();
        write!(
            socket,
            "GET /hulse/connect HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\n{headers}\r\n"
        )
        .unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(0);
            socket
                .read_exact(head.last_chunk_mut::<1>().unwrap())
                .unwrap();
        }
        (String::from_utf8_lossy(&head[9..12]).into_owned(), socket)
    };
    let credentials = format!("Authorization: Bearer {}\r\n", token(SUPERUSER));
    assert_eq!(upgrade("Upgrade: pulsar\r\n").0, "401");
    assert_eq!(
        upgrade(&format!("Upgrade: websocket\r\n{credentials}")).0,
        "400"
    );
    let (status, socket) = upgrade(&format!("Upgrade: pulsar\r\n{credentials}"));
    assert_eq!(status, "101");
    Peer::of(socket).expect(
        r#"CONNECT client_version="t" protocol_version=21"#,
        "AuthenticationError",
    );
    let (code, _) = failure(run(broker
        .command("produce t -m x")
        .args(["--token", &token("guest")])));
    assert_eq!(code, Some(5));
    text(run(broker
        .command("produce t -m x")
        .args(["--token", &token(SUPERUSER)])));
}
