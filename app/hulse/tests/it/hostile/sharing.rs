//! One tenant takes all that it can of a shared resource, and its neighbour must keep working.

use crate::hostile::canary::entry;
use crate::hostile::idle_connections::connection_count;
use crate::hostile::limits::within;
use crate::hostile::resources::MIB;
use crate::peer::Peer;
use crate::support::Broker;
use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
use hulse_admin_compare::http::{call, call_with_headers};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandPong, CommandSend};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const GREEDY: &str = "/admin/v2/persistent/greedy/n";
const NEIGHBOUR: &str = "/admin/v2/persistent/public/default";
const READY: &str = "/admin/v2/brokers/ready";
const LOOKUP: &str = "/lookup/v2/topic/persistent/greedy/n/t";

/// Less than the idle timeout, which would end every blockade.
const PATIENCE: Duration = Duration::from_secs(20);

fn create(broker: &Broker, path: &str, body: &str) {
    let response = call(&broker.web, "PUT", path, body).unwrap();
    assert_eq!(response.status, 204, "{path}: {}", response.body);
}

fn create_greedy_tenant(broker: &Broker) {
    let tenant = r#"{"allowedClusters": ["standalone"]}"#;
    create(broker, "/admin/v2/tenants/greedy", tenant);
    create(broker, "/admin/v2/namespaces/greedy/n", "");
}

/// Sends the head of a GET request on a new connection that is kept open.
fn begin(broker: &Broker, path: &str, headers: &str) -> TcpStream {
    let mut socket = TcpStream::connect(&broker.web).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    // As on another machine, the kernel then takes little of a response that is not read.
    rustix::net::sockopt::set_socket_recv_buffer_size(&socket, 32 * 1024).unwrap();
    let head = format!(
        "GET {path} HTTP/1.1\r\nHost: {}\r\n{headers}\r\n",
        broker.web
    );
    socket.write_all(head.as_bytes()).unwrap();
    socket
}

/// Reads no more of the response than its status.
fn status(socket: &mut TcpStream) -> u16 {
    let mut start = [0; "HTTP/1.1 200".len()];
    socket.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start[9..]).parse().unwrap()
}

fn get(broker: &Broker, path: &str, headers: &str) -> u16 {
    status(&mut begin(broker, path, headers))
}

fn publish(broker: &Broker, topic: &str, bytes: usize) {
    let mut peer = Peer::connected(broker);
    let producer = format!(r#"PRODUCER topic="{topic}" producer_id=1 request_id=1"#);
    peer.expect(&producer, "PRODUCER_SUCCESS");
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..CommandSend::default()
    };
    peer.publish(send, &entry(&vec![7; bytes]));
    assert!(peer.receive_text().starts_with("SEND_RECEIPT"));
}

#[test]
fn concurrent_statistics_of_many_partitions_take_little_memory() {
    const PARTITIONS: usize = 100;
    const SUBSCRIPTIONS: usize = 25;
    within(60 * MIB, &[], |broker| {
        create_greedy_tenant(broker);
        create(
            broker,
            &format!("{GREEDY}/t/partitions"),
            &PARTITIONS.to_string(),
        );
        for number in 0..SUBSCRIPTIONS {
            create(broker, &format!("{GREEDY}/t/subscription/s{number}"), "");
        }
        let read = |route: &str| {
            let response = call(&broker.web, "GET", &format!("{GREEDY}/t/{route}"), "").unwrap();
            assert_eq!(response.status, 200, "{route}: {}", response.body);
            serde_json::from_str::<Value>(&response.body).unwrap()
        };
        let path = format!("{GREEDY}/t/partitioned-stats");
        let mut unread = Vec::from_iter((0..20).map(|_| begin(broker, &path, "")));
        assert_eq!(get(broker, NEIGHBOUR, ""), 200);
        for socket in &mut unread {
            socket.set_read_timeout(None).unwrap();
            assert_eq!(status(socket), 200);
        }
        for (route, field) in [
            ("partitioned-stats", "subscriptions"),
            ("partitioned-internalStats", "cursors"),
            ("internal-info", "cursors"),
        ] {
            let response = read(route);
            let partitions = response["partitions"].as_object().unwrap();
            assert_eq!(partitions.len(), PARTITIONS, "{route}");
            for partition in partitions.values() {
                assert_eq!(partition[field].as_object().unwrap().len(), SUBSCRIPTIONS);
            }
        }
    });
}

#[test]
fn kept_connections_lock_out_no_probe_or_lookup() {
    let count = connection_count().min(2100);
    within(100 * MIB, &[], |broker| {
        create_greedy_tenant(broker);
        let mut kept = Vec::new();
        for _ in 0..count {
            let socket = kept.push_mut(begin(broker, GREEDY, ""));
            assert_eq!(status(socket), 200);
        }
        assert_eq!(get(broker, READY, ""), 200);
        assert_eq!(get(broker, LOOKUP, ""), 200);
    });
}

#[test]
fn stalled_requests_of_a_role_delay_nobody_else() {
    let mut all = settings();
    all.push("maxHttpServerConnections=256".to_owned());
    let all = Vec::from_iter(all.iter().map(String::as_str));
    within(60 * MIB, &all, |broker| {
        let credentials = |role| format!("Authorization: Bearer {}\r\n", token(role));
        let (greedy, superuser) = (credentials("greedy"), credentials(SUPERUSER));
        let tenant = r#"{"allowedClusters": ["standalone"], "adminRoles": ["neighbour"]}"#;
        let changed = call_with_headers(
            &broker.web,
            "POST",
            "/admin/v2/tenants/public",
            &superuser,
            tenant,
        );
        assert_eq!(changed.unwrap().status, 204);

        // Neither other tenants in the path nor invented clients of a proxy add to its share.
        let _stalled = Vec::from_iter((0..300).map(|number| {
            let path = format!("/admin/v2/persistent/t{number}/n");
            let headers =
                format!("{greedy}X-Original-Principal: r{number}\r\nContent-Length: 9\r\n");
            begin(broker, &path, &headers)
        }));
        assert_eq!(get(broker, NEIGHBOUR, &credentials("neighbour")), 200);
        assert_eq!(get(broker, "/admin/v2/tenants", &superuser), 200);
        assert_eq!(get(broker, READY, &greedy), 200);
    });
}

#[test]
fn unread_peeks_leave_a_neighbour_its_own() {
    within(200 * MIB, &["maxMessageSize=14000000"], |broker| {
        create_greedy_tenant(broker);
        publish(broker, "greedy/n/t", 12 << 20);
        publish(broker, "public/default/t", 1 << 20);
        let peek = format!("{GREEDY}/t/examinemessage");
        let mut unread = [(); 2].map(|()| begin(broker, &peek, ""));
        assert_eq!(unread.each_mut().map(status), [200; 2]);
        let _waiting = [(); 30].map(|()| begin(broker, &peek, ""));
        for path in [
            format!("{GREEDY}/t/stats"),
            "/hulse/why/persistent/greedy/n/t".to_owned(),
            format!("{NEIGHBOUR}/t/examinemessage"),
            "/hulse/peek/persistent/public/default/t".to_owned(),
        ] {
            assert_eq!(get(broker, &path, ""), 200, "{path}");
        }
    });
}

#[test]
fn a_large_response_waits_for_the_callers_unsent_ones() {
    within(250 * MIB, &["hulse.httpResponseMemoryMb=128"], |broker| {
        create_greedy_tenant(broker);
        // The list of its partitions has 5 MB, of which a share holds three.
        let topic = format!("{GREEDY}/{}/partitions", "n".repeat(2000));
        create(broker, &topic, "2500");
        let sockets = [(); 12].map(|()| begin(broker, GREEDY, "Connection: close\r\n"));
        assert_eq!(get(broker, NEIGHBOUR, ""), 200);
        std::thread::scope(|scope| {
            for mut socket in sockets {
                scope.spawn(move || {
                    // The last one waits while the list is built about twenty times. If the broker
                    // never gives it a turn, it gets 503.
                    socket.set_read_timeout(None).unwrap();
                    assert_eq!(status(&mut socket), 200);
                    let length = std::io::copy(&mut socket, &mut std::io::sink()).unwrap();
                    assert!(length > 5_000_000);
                });
            }
        });
    });
}

#[test]
fn a_tenant_with_all_its_patterns_leaves_some_to_a_neighbour() {
    within(200 * MIB, &[], |broker| {
        create_greedy_tenant(broker);
        let watch = |namespace: &str, id: u32| {
            format!(
                r#"WATCH_TOPIC_LIST request_id={id} watcher_id={id} namespace="{namespace}" topics_pattern="{namespace}/a{id}.*""#
            )
        };
        let mut peers = [(); 3].map(|()| Peer::connected(broker));
        for id in 0..2000 {
            peers[id as usize % 2].expect(&watch("greedy/n", id), "WATCH_TOPIC_LIST_SUCCESS");
        }
        peers[2].expect(&watch("greedy/n", 2000), "TooManyRequests");
        peers[2].expect(&watch("public/default", 1), "WATCH_TOPIC_LIST_SUCCESS");
    });
}

#[test]
fn the_headers_of_a_request_have_a_limit() {
    within(60 * MIB, &[], |broker| {
        let header = |bytes: usize| format!("X-Padding: {}\r\n", "x".repeat(bytes));
        assert_eq!(get(broker, READY, &header(63 << 10)), 200);
        // This head has no end, so the broker can only refuse it for its size.
        assert_eq!(get(broker, READY, header(64 << 10).trim_end()), 431);
    });
}

#[test]
fn many_busy_connections_of_a_tenant_leave_a_neighbour_its_turn() {
    const CONNECTIONS: usize = 200;
    within(100 * MIB, &["hulse.socketThreads=9"], |broker| {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
        let names =
            tasks.flat_map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")));
        assert!(names.filter(|name| name.trim() == "hulse-sockets").count() >= 9);

        let mut neighbour = Peer::connected(broker);
        let mut sockets = [(); CONNECTIONS].map(|()| {
            let socket = TcpStream::connect(&broker.binary).unwrap();
            let mut peer = Peer::of(socket.try_clone().unwrap());
            peer.write(&crate::peer::connect());
            assert!(peer.receive_text().starts_with("CONNECTED"));
            socket.set_nonblocking(true).unwrap();
            rustix::net::sockopt::set_socket_send_buffer_size(&socket, 64 * 1024).unwrap();
            (socket, 0)
        });
        // Nothing answers a PONG, so no backpressure slows these down.
        let pongs = crate::peer::frame(Cmd::Pong(CommandPong {})).repeat(10_000);
        let sent = AtomicUsize::new(0);
        let mut flood_once = || {
            for (socket, offset) in &mut sockets {
                let written = socket.write(&pongs[*offset..]).unwrap_or(0);
                *offset = (*offset + written) % pongs.len();
                sent.fetch_add(written, Relaxed);
            }
        };
        flood_once();
        let least = std::thread::scope(|scope| {
            let pings = scope.spawn(|| {
                let sent_during_ping = |_| {
                    let before = sent.load(Relaxed);
                    neighbour.expect("PING", "PONG");
                    sent.load(Relaxed) - before
                };
                (0..10).map(sent_during_ping).min()
            });
            while !pings.is_finished() {
                flood_once();
            }
            pings.join().unwrap()
        });
        assert!(least < Some(CONNECTIONS * 16 * 1024), "{least:?}");
    });
}

#[test]
fn a_request_that_loses_its_connection_while_it_waits_is_told_so() {
    within(60 * MIB, &["maxHttpServerConnections=4"], |broker| {
        // This one uses up the share while the broker waits for its body.
        let mut admitted = begin(
            broker,
            GREEDY,
            "Content-Length: 9\r\nExpect: 100-continue\r\n",
        );
        assert_eq!(status(&mut admitted), 100);
        let waiting = [(); 3].map(|()| begin(broker, GREEDY, ""));
        assert_eq!(get(broker, READY, ""), 200);
        let (sender, responses) = std::sync::mpsc::sync_channel(waiting.len());
        for mut socket in waiting {
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut response = String::new();
                _ = socket.read_to_string(&mut response);
                _ = sender.send(response);
            });
        }
        let response = responses.recv().unwrap();
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
        assert!(response.contains("maxHttpServerConnections"), "{response}");
    });
}

#[test]
fn unfinished_large_messages_leave_a_neighbour_room_for_its_own() {
    within(100 * MIB, &[], |broker| {
        create_greedy_tenant(broker);
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(0),
            ..CommandSend::default()
        };
        let frame = crate::peer::message(send, &entry(&vec![7; 5_000_000]));
        let mut unfinished = [(); 8].map(|()| Peer::connected(broker));
        for peer in &mut unfinished {
            let producer = r#"PRODUCER topic="greedy/n/t" producer_id=1 request_id=1"#;
            peer.expect(producer, "PRODUCER_SUCCESS");
            peer.write(&frame[..32 * 1024]);
        }
        publish(broker, "public/default/t", 5_000_000);
        // Without a share, the neighbour's turn would have come only once these were closed for their stall.
        std::thread::scope(|scope| {
            for peer in &mut unfinished {
                scope.spawn(|| {
                    peer.write(&frame[32 * 1024..]);
                    assert!(peer.receive_text().starts_with("SEND_RECEIPT"));
                });
            }
        });
    });
}
