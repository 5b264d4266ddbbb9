//! Every reader of text takes a file in each way that editors and Windows save it.

use crate::support::{Broker, failure, hulse, run, run_with_input, text};
use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
use hulse_util::text_file::saved_forms;
use serde_json::{Value, json};

const RECORD: &str = "{\"type\": \"record\", \"name\": \"R\", \"doc\": \"ä\",\n\"fields\": [{\"name\": \"a\", \"type\": \"string\"}]}\n";

#[test]
fn schemas_and_messages() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, file) = (
        Broker::start(&folder.path().join("data"), &[]),
        folder.path().join("file"),
    );
    let upload = format!(
        "{:#}\n",
        json!({"type": "AVRO", "schema": RECORD.trim_end()})
    );
    let forms = [RECORD, &upload, "{\"a\":\"ä\"}\n{\"a\":\"b\"}\n"].map(saved_forms);
    for (index, (name, definition)) in forms[0].iter().enumerate() {
        for topic in ["t", "u"] {
            broker.run(&format!("topics create {topic}{index}"));
        }
        std::fs::write(&file, definition).unwrap();
        broker.run(&format!(
            "schemas create t{index} -t avro -f {}",
            file.display()
        ));
        std::fs::write(&file, &forms[1][index].1).unwrap();
        broker.run(&format!(
            "pulsar-admin schemas upload u{index} -f {}",
            file.display()
        ));
        for topic in ["t", "u"] {
            let found = broker
                .get(&format!(
                    "/admin/v2/schemas/public/default/{topic}{index}/schema"
                ))
                .1;
            assert_eq!(
                found.parse::<Value>().unwrap()["data"],
                RECORD.trim_end(),
                "{name}"
            );
        }
        text(run_with_input(
            &mut broker.command(&format!("produce t{index} --encode")),
            &forms[2][index].1,
        ));
        let printed = broker.run(&format!("tail t{index} --from earliest --exit --decode"));
        assert_eq!(printed.as_bytes(), forms[2][0].1, "{name}");
    }
    let (_, error) = failure(run_with_input(
        &mut broker.command("produce t0 --encode"),
        b"{\"a\":\"\xe4\"}\n",
    ));
    assert!(error.contains("line 1 is not UTF-8"), "{error}");
    for input in [&b"\xef\xbb\xbfa\r\n"[..], b"\xff\xfea\0\r\0\n\0"] {
        text(run_with_input(&mut broker.command("produce raw"), input));
    }
    assert_eq!(broker.run("tail raw --from earliest --exit"), "a\na\n");
}

#[test]
fn configurations_and_tokens() {
    let (folder, settings) = (tempfile::tempdir().unwrap(), settings());
    let settings = Vec::from_iter(settings.iter().map(String::as_str));
    let broker = Broker::start(&folder.path().join("data"), &settings);
    let [client, secret, server] =
        ["hulse/contexts/a.conf", "token", "server.conf"].map(|it| folder.path().join(it));
    std::fs::create_dir_all(client.parent().unwrap()).unwrap();
    let texts = [
        format!(
            "webServiceUrl=http://{}\nauthPlugin=token\nauthParams=file://{}\n",
            broker.web,
            secret.display()
        ),
        token(SUPERUSER) + "\n",
        "clusterName=east\nnumIOThreads=3\n".to_owned(),
        "a\n".to_owned(),
    ];
    let forms = texts.map(|it| saved_forms(&it));
    let files = [&client, &secret, &server, &client.with_file_name("current")];
    for (index, (name, _)) in forms[0].iter().enumerate() {
        for (file, forms) in files.iter().zip(&forms) {
            std::fs::write(file, &forms[index].1).unwrap();
        }
        let tenants = run(hulse(&["tenants", "list"]).env("XDG_CONFIG_HOME", folder.path()));
        assert!(text(tenants).contains("public"), "{name}");
        let claims = run_with_input(
            &mut hulse(&["tokens", "show", "--stdin"]),
            &forms[1][index].1,
        );
        assert!(text(claims).contains(SUPERUSER), "{name}");
        let changed = text(run(
            hulse(&["config", "--changed", "--strict", "-c"]).arg(&server)
        ));
        assert!(
            changed.contains("east") && changed.contains("numIOThreads"),
            "{name}: {changed}"
        );
    }
}

#[test]
fn recordings_and_results() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    for (name, bytes) in saved_forms("0 1 opened\n1 1 C PING\n") {
        std::fs::write(&file, bytes).unwrap();
        let output =
            run(hulse(&["lens", "sql", "select count(*) from frames", "--file"]).arg(&file));
        match name {
            "CR" => assert!(failure(output).1.contains("carriage return")),
            _ => assert!(text(output).contains('1'), "{name}"),
        }
    }
    for (_, bytes) in saved_forms("{\n\"figures\": {}}\n") {
        std::fs::write(&file, bytes).unwrap();
        text(run(hulse(&["bench", "--compare"]).args([&file, &file])));
    }
}
