//! `hulse standalone --ephemeral`, through the Rust fixture.

use crate::client::support::{block_on, consume, consumer, kind, padded, publish};
use crate::support::{self, Broker, hulse};
use hulse_admin_compare::http::call;
use hulse_client::{Batching, Client, Compression, Credentials, ErrorKind, SubscriptionType, Tls};
use hulse_test::Hulse;
use hulse_util::tls::test_certificates::TestCa;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(50);
const DAY: Duration = Duration::from_secs(24 * 3600);

fn start(settings: &[(&str, &str)]) -> Hulse {
    Hulse::start_program(env!("CARGO_BIN_EXE_hulse"), settings).unwrap()
}

fn run(settings: &[(&str, &str)], test: impl AsyncFnOnce(&Hulse, &Client)) {
    let hulse = start(settings);
    block_on(async { test(&hulse, &Client::connect(hulse.service_url()).await.unwrap()).await });
}

fn spawn(command: &mut Command) -> (Child, Value) {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap())
        .read_line(&mut line)
        .unwrap();
    (child, serde_json::from_str(&line).unwrap())
}

fn request(url: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let response = call(url.trim_start_matches("http://"), method, path, body).unwrap();
    (response.status, response.body)
}

fn texts(hulse: &Hulse, topic: &str) -> Vec<String> {
    let all = hulse.messages(topic).unwrap().into_iter();
    all.map(|it| String::from_utf8(it.payload).unwrap())
        .collect()
}

fn obstacle(hulse: &Hulse, topic: &str) -> String {
    hulse
        .wait_until_acknowledged(topic, "s", Duration::ZERO)
        .unwrap_err()
        .to_string()
}

#[test]
fn it_has_no_file_with_a_name_and_ends_with_its_stdin_also_after_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = hulse(&["standalone", "--ephemeral"]);
    let (mut child, urls) = spawn(
        command
            .current_dir(&directory)
            .env("TMPDIR", directory.path()),
    );
    let [binary, web] = ["serviceUrl", "webServiceUrl"].map(|it| urls[it].as_str().unwrap());
    assert!(binary.starts_with("pulsar://127.0.0.1:") && web.starts_with("http://127.0.0.1:"));
    support::text(support::run(&mut hulse(&[
        "produce", "t", "-m", "x", "--url", binary,
    ])));
    assert_eq!(request(web, "POST", "/hulse/test/crash", "").0, 204);
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0);
    #[cfg(target_os = "linux")]
    {
        use std::os::unix::fs::MetadataExt;
        let open = std::fs::read_dir(format!("/proc/{}/fd", child.id()))
            .unwrap()
            .map(|it| it.unwrap().path());
        let own = open.filter(|it| it.read_link().is_ok_and(|it| it.starts_with(&directory)));
        let bytes: u64 = own
            .filter_map(|it| Some(it.metadata().ok()?.blocks() * 512))
            .sum();
        assert!((1..1_000_000).contains(&bytes), "{bytes}");
    }
    drop(child.stdin.take());
    let mut rest = String::new();
    child
        .stdout
        .take()
        .unwrap()
        .read_to_string(&mut rest)
        .unwrap();
    assert_eq!((child.wait().unwrap().code(), &*rest), (Some(0), ""));
}

#[test]
fn a_file_does_not_choose_its_addresses_and_stored_data_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("broker.conf");
    let text = "bindAddress=192.0.2.1\nadvertisedListeners=a:pulsar://elsewhere.invalid:1\nwebServicePort=1\nclusterName=mine";
    std::fs::write(&file, text).unwrap();
    let (mut child, urls) = spawn(hulse(&["standalone", "--ephemeral", "-c"]).arg(&file));
    let web = urls["webServiceUrl"].as_str().unwrap();
    assert_eq!(
        request(web, "GET", "/admin/v2/clusters", "").1,
        r#"["mine"]"#
    );
    let found = request(
        web,
        "GET",
        "/lookup/v2/topic/persistent/public/default/t",
        "",
    )
    .1;
    assert_eq!(
        serde_json::from_str::<Value>(&found).unwrap()["brokerUrl"],
        urls["serviceUrl"]
    );
    assert!(child.wait().unwrap().success());
    for (option, cause) in [
        ("--data-dir=d", "--data-dir"),
        ("--set=hulse.storage=nats://127.0.0.1:1", "hulse.storage"),
        ("--set=hulse.diskSpaceMb=0", "hulse.diskSpaceMb"),
    ] {
        let output = support::run(&mut hulse(&["standalone", "--ephemeral", option]));
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains(cause),
            "{error}"
        );
    }
}

#[test]
fn a_file_links_it_to_no_service_or_bucket_unless_an_option_names_that() {
    let directory = tempfile::tempdir().unwrap();
    let (file, bucket) = (directory.path().join("edge.conf"), directory.path());
    let service = "hulse.edge.serviceUrl=pulsar://127.0.0.1:1";
    let driver = "managedLedgerOffloadDriver=filesystem";
    let others = format!(
        "hulse.edge.name=shop\nhulse.edge.forwardTopics=t\nhulse.edge.pullTopics=down\n\
         managedLedgerOffloadThresholdInBytes=0\nfileSystemURI={}",
        bucket.display()
    );
    std::fs::write(&file, format!("{service}\n{driver}\n{others}")).unwrap();
    for options in [&[][..], &["--set", service, "--set", driver]] {
        let mut command = hulse(&["standalone", "--ephemeral", "-c"]);
        let (mut child, urls) = spawn(command.arg(&file).args(options));
        let web = urls["webServiceUrl"].as_str().unwrap();
        let topic = "/admin/v2/persistent/public/default/t";
        assert_eq!(request(web, "PUT", topic, "").0, 204);
        let (_, cursors) = request(web, "GET", &format!("{topic}/internalStats"), "");
        assert_eq!(cursors.contains("edge\""), !options.is_empty(), "{cursors}");
        let (_, settings) = request(web, "GET", "/admin/v2/brokers/configuration/runtime", "");
        let settings: Value = serde_json::from_str(&settings).unwrap();
        let has_driver = settings["managedLedgerOffloadDriver"] == "filesystem";
        assert_eq!(has_driver, !options.is_empty());
        assert!(child.wait().unwrap().success());
    }
}

#[test]
fn a_failed_start_tells_the_fixture_why() {
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = port.local_addr().unwrap().port().to_string();
    for (setting, cause) in [
        (("maxMesageSize", "1"), "did you mean maxMessageSize?"),
        (("webServicePort", &*taken), "webServicePort"),
    ] {
        let error = Hulse::start_program(env!("CARGO_BIN_EXE_hulse"), &[setting]).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn calls_outlast_crashes_and_say_when_it_has_ended() {
    run(&[], async |hulse, client| {
        publish(&client.producer("u").create().await.unwrap(), 0..1).await;
        let subscribe = [
            "PUT",
            "/admin/v2/persistent/public/default/t/subscription/s",
        ];
        std::thread::scope(|scope| {
            let wait = scope.spawn(|| hulse.wait_until_acknowledged("t", "s", LONG));
            let crashes = scope.spawn(|| (0..5).try_for_each(|_| hulse.crash()));
            while !crashes.is_finished() {
                assert_eq!(hulse.messages("u").unwrap().len(), 1);
            }
            crashes.join().unwrap().unwrap();
            request(hulse.web_service_url(), subscribe[0], subscribe[1], "");
            wait.join().unwrap().unwrap();
        });
        let id = rustix::process::Pid::from_raw(hulse.process_id() as i32).unwrap();
        rustix::process::kill_process(id, rustix::process::Signal::KILL).unwrap();
        assert_eq!(hulse.reset().unwrap_err().to_string(), "hulse has ended");
    });
}

#[test]
fn another_broker_refuses_the_routes() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::start(directory.path(), &[]);
    for (method, path) in [
        ("POST", "reset"),
        ("POST", "crash"),
        ("POST", "release?topic=t"),
        ("GET", "messages?topic=t"),
    ] {
        let (status, body) = request(&broker.web, method, &format!("/hulse/test/{path}"), "");
        assert!(status == 404 && body.contains("--ephemeral"), "{body}");
    }
}

#[test]
fn crashes_under_load_lose_nothing_and_repeat_nothing_with_deduplication() {
    run(
        &[("brokerDeduplicationEnabled", "true")],
        async |hulse, client| {
            let producer = client.producer("t").batching(None).create().await.unwrap();
            let mut receipts = Vec::new();
            for number in 0..3000 {
                receipts.push(producer.try_send(number.to_string()).unwrap());
                if number % 500 == 499 {
                    (&mut receipts[number - 400]).await.unwrap();
                    hulse.crash().unwrap();
                }
            }
            producer.flush().await.unwrap();
            assert_eq!(
                texts(hulse, "t"),
                Vec::from_iter((0..3000).map(|it| it.to_string()))
            );
        },
    );
}

#[test]
fn a_reset_deletes_everything_and_gives_out_no_name_or_id_twice() {
    run(&[], async |hulse, client| {
        let web = hulse.web_service_url();
        request(web, "PUT", "/admin/v2/namespaces/public/other", "");
        let earlier = client.producer("t").create().await.unwrap();
        let first = earlier.send("0").await.unwrap();
        let transaction = client.transaction(DAY).await.unwrap();
        hulse
            .set_faults("refuse PRODUCER error=NotAllowedError")
            .unwrap();
        hulse.reset().unwrap();
        assert_eq!(
            request(web, "GET", "/admin/v2/namespaces/public", "").1,
            r#"["public/default"]"#
        );
        assert!(texts(hulse, "t").is_empty());
        assert!(earlier.send("1").await.unwrap() > first);
        assert_ne!(
            client.transaction(DAY).await.unwrap().id(),
            transaction.id()
        );
        client
            .producer("t")
            .create()
            .await
            .unwrap()
            .send("2")
            .await
            .unwrap();
        assert_eq!(texts(hulse, "t"), ["1", "2"]);
    });
}

#[test]
fn a_reset_returns_when_the_consumers_have_their_subscriptions_again() {
    run(&[], async |hulse, client| {
        let web = hulse.web_service_url();
        request(web, "PUT", "/admin/v2/namespaces/public/other", "");
        let mut consumers = Vec::new();
        for topic in ["t", "u", "public/other/t"] {
            consumers.push(consumer(client, topic).subscribe().await.unwrap());
        }
        for _ in 0..3 {
            hulse.reset().unwrap();
            for topic in ["t", "u"] {
                let path = format!("/admin/v2/persistent/public/default/{topic}/subscriptions");
                assert_eq!(request(web, "GET", &path, "").1, r#"["s"]"#);
            }
        }
    });
}

#[test]
fn faults_reach_open_connections_and_http_lookups() {
    run(&[], async |hulse, _| {
        let client = Client::connect(hulse.web_service_url()).await.unwrap();
        let [first, second] = [
            client.producer("t").create().await.unwrap(),
            client.producer("u").create().await.unwrap(),
        ];
        hulse
            .set_faults("cut SEND_RECEIPT topic=t times=1")
            .unwrap();
        let error = hulse
            .set_faults("# fine\nburn SEND")
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("line 2"), "{error}");
        second.send("0").await.unwrap();
        first.send("1").await.unwrap();
        assert_eq!(
            [texts(hulse, "u"), texts(hulse, "t")],
            [&["0"][..], &["1", "1"]]
        );
        let usage = request(hulse.web_service_url(), "GET", "/hulse/test/faults", "").1;
        let expected =
            json!([{"rule": "cut SEND_RECEIPT topic=t times=1", "matched": 2, "applied": 1}]);
        assert_eq!(serde_json::from_str::<Value>(&usage).unwrap(), expected);
        assert_eq!(hulse.faults_applied().unwrap(), 1);
    });
}

#[test]
fn messages_are_what_a_reader_gets_from_all_partitions() {
    run(&[], async |hulse, client| {
        request(
            hulse.web_service_url(),
            "PUT",
            "/admin/v2/persistent/public/default/a%20b&c/partitions",
            "2",
        );
        let builder = || client.producer("a b&c").compression(Compression::Lz4);
        let batched = builder()
            .batching(Some(Batching::new().max_delay(DAY)))
            .create()
            .await
            .unwrap();
        for text in ["2", "3"] {
            batched
                .message(text)
                .partition(1)
                .key("k")
                .property("p", "v")
                .try_send()
                .unwrap();
        }
        batched.flush().await.unwrap();
        let chunked = builder().max_chunk_bytes(100).create().await.unwrap();
        for (number, commits) in [(0, false), (1, true)] {
            let transaction = client.transaction(DAY).await.unwrap();
            chunked
                .message(padded(number, 50_000))
                .partition(0)
                .transaction(&transaction)
                .send()
                .await
                .unwrap();
            match commits {
                true => transaction.commit().await.unwrap(),
                false => transaction.abort().await.unwrap(),
            }
        }
        let open = client.transaction(DAY).await.unwrap();
        chunked
            .message("4")
            .partition(1)
            .transaction(&open)
            .send()
            .await
            .unwrap();
        let all = hulse.messages("a b&c").unwrap();
        assert_eq!(
            Vec::from_iter(all.iter().map(|it| &it.payload[..])),
            [&padded(1, 50_000)[..], b"2", b"3"]
        );
        assert_eq!(
            (all[2].key.as_deref(), &*all[2].properties["p"]),
            (Some("k"), "v")
        );
        let path = "/admin/v2/persistent/public/default/a%20b&c/subscriptions";
        assert_eq!(request(hulse.web_service_url(), "GET", path, "").1, "[]");
    });
}

#[test]
fn waiting_names_what_is_missing_until_every_partition_is_acknowledged() {
    run(&[], async |hulse, client| {
        assert!(
            obstacle(hulse, "t").contains("not found"),
            "{}",
            obstacle(hulse, "t")
        );
        request(
            hulse.web_service_url(),
            "PUT",
            "/admin/v2/persistent/public/default/t/partitions",
            "2",
        );
        let producer = client.producer("t").create().await.unwrap();
        producer
            .message("0")
            .partition(1)
            .deliver_after(DAY)
            .send()
            .await
            .unwrap();
        assert!(
            hulse
                .release_delayed("t")
                .unwrap_err()
                .to_string()
                .contains("subscribe first")
        );
        let subscribe = |topic| {
            consumer(client, topic)
                .subscription_type(SubscriptionType::Shared)
                .subscribe()
        };
        subscribe("t-partition-0")
            .await
            .unwrap()
            .close()
            .await
            .unwrap();
        assert!(
            obstacle(hulse, "t").contains("t-partition-1"),
            "{}",
            obstacle(hulse, "t")
        );
        let all = subscribe("t").await.unwrap();
        hulse.release_delayed("t").unwrap();
        let message = all.receive().await.unwrap();
        assert!(
            obstacle(hulse, "t").ends_with("has it and has not acknowledged it"),
            "{}",
            obstacle(hulse, "t")
        );
        all.ack(&message).unwrap();
        hulse.wait_until_acknowledged("t", "s", LONG).unwrap();
    });
}

#[test]
fn a_crash_keeps_the_acks_that_were_waited_for() {
    run(&[], async |hulse, client| {
        for number in 0..5 {
            let topic = &format!("t{number}");
            let consumer = consumer(client, topic).subscribe().await.unwrap();
            publish(&client.producer(topic).create().await.unwrap(), 0..1).await;
            consumer.ack(&consumer.receive().await.unwrap()).unwrap();
            hulse.wait_until_acknowledged(topic, "s", LONG).unwrap();
            hulse.crash().unwrap();
            hulse
                .wait_until_acknowledged(topic, "s", Duration::ZERO)
                .unwrap();
        }
    });
}

#[test]
fn publishing_stops_at_the_limit_and_the_messages_can_be_consumed() {
    run(&[("hulse.diskSpaceMb", "128")], async |hulse, client| {
        let producer = client
            .producer("t")
            .batching(None)
            .send_timeout(Some(Duration::from_secs(3)));
        let (producer, mut count) = (producer.create().await.unwrap(), 0);
        while producer.send(padded(count, 1 << 20)).await.is_ok() {
            count += 1;
        }
        assert!((48..128).contains(&count), "{count}");
        assert!(
            hulse
                .messages("t")
                .unwrap_err()
                .to_string()
                .contains("use a reader")
        );
        hulse.crash().unwrap();
        let consumer = consumer(client, "t").subscribe().await.unwrap();
        assert_eq!(
            consume(&consumer, count as usize).await,
            Vec::from_iter(0..count)
        );
        hulse.reset().unwrap();
        publish(&client.producer("u").create().await.unwrap(), 0..1).await;
    });
}

#[test]
fn the_fixture_has_the_urls_of_tls_ports() {
    let directory = tempfile::tempdir().unwrap();
    let files = TestCa::new(directory.path()).issue("broker", &["127.0.0.1"]);
    let hulse = start(&[
        ("brokerServicePortTls", "0"),
        ("webServicePortTls", "0"),
        (
            "tlsCertificateFilePath",
            files.certificate.to_str().unwrap(),
        ),
        ("tlsKeyFilePath", files.key.to_str().unwrap()),
    ]);
    assert!(
        hulse
            .service_url_tls()
            .unwrap()
            .starts_with("pulsar+ssl://127.0.0.1:")
    );
    assert!(
        hulse
            .web_service_url_tls()
            .unwrap()
            .starts_with("https://127.0.0.1:")
    );
}

#[test]
fn only_a_superuser_controls_it_and_tls_ports_outlast_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let (ca, key) = (
        TestCa::new(directory.path()),
        "data:;base64,MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=",
    );
    let files = ca.issue("broker", &["127.0.0.1"]);
    let mut command = hulse(&["standalone", "--ephemeral"]);
    for set in [
        "brokerServicePortTls=0",
        &format!("tlsCertificateFilePath={}", files.certificate.display()),
        &format!("tlsKeyFilePath={}", files.key.display()),
        "authenticationEnabled=true",
        "authorizationEnabled=true",
        "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken",
        &format!("tokenSecretKey={key}"),
        "superUserRoles=admin",
    ] {
        command.args(["--set", set]);
    }
    let (mut child, urls) = spawn(&mut command);
    let token = |role| {
        support::text(support::run(&mut hulse(&[
            "tokens",
            "create",
            "--secret-key",
            key,
            "--subject",
            role,
        ])))
        .trim()
        .to_owned()
    };
    let post = |role, path| {
        let (web, header) = (
            urls["webServiceUrl"].as_str().unwrap(),
            format!("Authorization: Bearer {}\r\n", token(role)),
        );
        hulse_admin_compare::http::call_with_headers(
            &web[7..],
            "POST",
            &format!("/hulse/test/{path}"),
            &header,
            "",
        )
        .unwrap()
        .status
    };
    block_on(async {
        let tls = Tls::new().trust_certificates(ca.certificate_path());
        let client = Client::builder(urls["serviceUrlTls"].as_str().unwrap()).tls(tls);
        let stranger = client
            .clone()
            .credentials(Credentials::token("x"))
            .connect()
            .await;
        assert_eq!(kind(stranger), ErrorKind::Authentication);
        let client = client
            .credentials(Credentials::token(token("admin")))
            .connect()
            .await
            .unwrap();
        publish(&client.producer("t").create().await.unwrap(), 0..1).await;
        let consumer = consumer(&client, "t").subscribe().await.unwrap();
        consumer.receive().await.unwrap();
        assert_eq!(post("user", "reset"), 401);
        for path in ["crash", "drop-connections"] {
            assert_eq!(post("admin", path), 204);
            assert_eq!(consumer.receive().await.unwrap().payload(), "0");
        }
    });
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_wait_says_that_its_subscription_began_too_late_even_if_another_got_the_messages() {
    run(&[], async |hulse, client| {
        publish(&client.producer("t").create().await.unwrap(), 0..1).await;
        let first = consumer(client, "t").subscribe().await.unwrap();
        consume(&first, 1).await;
        let late = client.consumer("late").topic("t");
        late.subscribe().await.unwrap();
        let web = hulse.web_service_url().trim_start_matches("http://");
        for (subscription, is_late) in [("s", false), ("late", true)] {
            let path = format!("/hulse/test/acknowledged?topic=t&subscription={subscription}");
            let response = call(web, "GET", &path, "").unwrap();
            let mut headers = response.headers.iter();
            let says_so = headers.any(|(_, value)| value.contains("late-subscription"));
            assert_eq!((response.status, says_so), (204, is_late));
        }
    });
}
