//! The options and spellings of `pulsar standalone` and `pulsar-client`.

use crate::support::{Broker, failure, hulse, run, send_signal, standalone, text};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Stdio;

#[test]
fn consume_takes_pulsars_spellings() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    for kind in ["Exclusive", "Shared", "Failover", "Key_Shared"] {
        let mut command = hulse(&["consume", "t", "--url", &broker.url, "-p", "Earliest"]);
        command.args([
            "--subscription-name",
            kind,
            "-t",
            kind,
            "--num-messages",
            "1",
        ]);
        assert_eq!(text(run(&mut command)), "one\n");
        let stats = broker.get("/admin/v2/persistent/public/default/t/stats").1;
        let stats: Value = serde_json::from_str(&stats).unwrap();
        assert_eq!(stats["subscriptions"][kind]["type"], kind);
    }
}

#[test]
fn standalone_starts_with_pulsars_options() {
    for options in [
        "-nfw -nss -a pulsar.example",
        "--no-functions-worker --no-stream-storage --advertised-address pulsar.example",
    ] {
        let folder = tempfile::tempdir().unwrap();
        let mut command = standalone(folder.path(), &[]);
        let broker = Broker::spawn(command.args(options.split(' ')).stderr(Stdio::null()));
        assert!(
            broker.binary.starts_with("pulsar.example:"),
            "{}",
            broker.binary
        );
    }
}

#[test]
fn other_options_act_warn_or_fail() {
    let config = |options: &str| run(hulse(&["config", "--changed"]).args(options.split(' ')));
    let output = text(config("--bookkeeper-dir /mnt/bookie"));
    assert!(output.contains("/mnt/bookie"), "{output}");
    let output = config("--set functionsWorkerEnabled=true -nfw --num-bookies 1");
    assert_eq!((output.status.code(), output.stderr), (Some(0), vec![]));
    for option in [
        "--metadata-dir",
        "--zookeeper-dir",
        "--zookeeper-port",
        "--bookkeeper-port",
        "--num-bookies",
        "--stream-storage-port",
        "-fwc",
    ] {
        let output = config(&format!("{option} 3"));
        let warning = String::from_utf8_lossy(&output.stderr);
        let expected = format!(
            "{} has no effect",
            option.replace("-fwc", "--functions-worker-conf")
        );
        assert!(
            output.status.success() && warning.contains(&expected),
            "{warning}"
        );
    }
    for options in [
        "--no-broker",
        "--only-broker",
        "--metadata-url zk:localhost",
    ] {
        let (code, output) = failure(config(options));
        assert_eq!(code, Some(2));
        let option = options.split(' ').next().unwrap();
        assert!(
            output.contains(option) && output.contains("not supported"),
            "{output}"
        );
    }
    assert!(text(config("-g")).contains("Usage:"));
}

#[test]
fn wipe_data_deletes_broker_data_only_and_not_while_in_use() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let wiping = || {
        let mut command = standalone(&data, &[]);
        command.arg("--wipe-data").stderr(Stdio::null());
        command
    };
    let topics = |broker: &Broker| broker.get("/admin/v2/persistent/public/default").1;
    let broker = Broker::spawn(&mut wiping());
    broker.produce("t", &["one"]);
    let others = ["notes", "log/notes"].map(|name| data.join(name));
    for file in &others {
        fs::write(file, "mine").unwrap();
    }
    let (code, output) = failure(run(&mut wiping()));
    assert_eq!(code, Some(1));
    assert!(output.contains("is in use by process"), "{output}");
    broker.kill();
    let broker = Broker::start(&data, &[]);
    assert_eq!(broker.consume("t", 1, &["-s", "s"]), ["one"]);
    broker.signal("TERM");
    // An open file that was deleted has no links, even if the next start creates its name again.
    let mut old_files = Vec::new();
    for directory in ["", "log", "log/segments"] {
        let paths = fs::read_dir(data.join(directory))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        old_files.extend(
            paths
                .filter(|path| path.is_file())
                .map(|path| (fs::File::open(&path).unwrap(), path)),
        );
    }

    let broker = Broker::spawn(&mut wiping());
    for (file, path) in old_files {
        let is_kept = others.contains(&path) || path.ends_with("LOCK");
        assert_eq!(file.metadata().unwrap().nlink() > 0, is_kept, "{path:?}");
    }
    assert_eq!(topics(&broker), "[]");
    broker.produce("t", &["two"]);
    assert_eq!(broker.consume("t", 1, &["-s", "new"]), ["two"]);
}

#[test]
fn wipe_data_leaves_a_foreign_directory_unchanged() {
    for name in [
        "photo.jpg",
        "reserve",
        "metadata.redb",
        "log/MANIFEST",
        "log/segments/notes",
    ] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "redb, but not ours").unwrap();
        let (code, _) = failure(run(standalone(folder.path(), &[]).arg("--wipe-data")));
        assert_eq!(code, Some(1), "{name}");
        assert_eq!(fs::read_to_string(&file).unwrap(), "redb, but not ours");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "{name}");
    }
}

#[test]
fn sighup_does_not_stop_the_broker() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    send_signal("HUP", broker.pid());
    broker.produce("t", &["one"]);
    assert_eq!(broker.signal("TERM").0, Some(0));
}
