//! Startup, startup errors and shutdown.

use crate::support::{Broker, failure, run, send_signal, standalone, wait_for_exit};
use bytes::BytesMut;

use hulse_pulsar_wire::frame::{decode_frame, encode_command};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandConnect, ServerError};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

#[test]
fn locked_directory_error_names_the_owner() {
    let folder = tempfile::tempdir().unwrap();
    let first = Broker::start(folder.path(), &[]);
    let (code, output) = failure(run(&mut standalone(folder.path(), &[])));
    assert_eq!(code, Some(1));
    assert!(
        output.contains(&folder.path().display().to_string()),
        "{output}"
    );
    assert!(
        output.contains(&format!("process {}", first.pid())),
        "{output}"
    );
    first.kill();
    // A killed process releases the lock immediately.
    Broker::start(folder.path(), &[]);
}

#[test]
fn port_in_use_error_names_the_key() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = Broker::start(one.path(), &[]);
    let port = first.binary.rsplit(':').next().unwrap().to_owned();
    let (code, output) = failure(run(&mut standalone(
        two.path(),
        &[&format!("brokerServicePort={port}")],
    )));
    assert_eq!(code, Some(1));
    assert!(
        output.contains(&format!("127.0.0.1:{port} (brokerServicePort)")),
        "{output}"
    );
}

#[test]
fn sigterm_and_sigint_shut_down_gracefully() {
    let folder = tempfile::tempdir().unwrap();
    for signal in ["TERM", "INT"] {
        let broker = Broker::start(folder.path(), &[]);
        broker.produce("t", &["one"]);
        let (code, output) = broker.signal(signal);
        assert_eq!(
            (code, output.as_str()),
            (Some(0), "hulse has stopped\n"),
            "{signal}"
        );
    }
}

#[cfg(target_os = "linux")]
fn handles_signal(pid: u32, number: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let mask = status.lines().find_map(|it| it.strip_prefix("SigCgt:"));
    u64::from_str_radix(mask.unwrap().trim(), 16).unwrap() & (1 << (number - 1)) != 0
}

/// Startup can be slow, and a container that ignores signals is killed.
#[cfg(target_os = "linux")]
#[test]
fn a_start_that_hangs_can_be_ended() {
    for (signal, number) in [("TERM", 15), ("INT", 2)] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("log")).unwrap();
        // Opening a FIFO for reading blocks until there is a writer.
        let manifest = folder.path().join("log/MANIFEST");
        let created = Command::new("mkfifo").arg(manifest).status().unwrap();
        assert!(created.success());
        let child = standalone(folder.path(), &[])
            .stdout(Stdio::piped())
            .spawn();
        let child = child.unwrap();
        let begin = std::time::Instant::now();
        while !handles_signal(child.id(), number) {
            assert!(begin.elapsed().as_secs() < 60, "no handler for SIG{signal}");
            std::thread::yield_now();
        }
        send_signal(signal, child.id());
        let output = wait_for_exit(child);
        assert_eq!((output.status.code(), output.stdout), (Some(0), vec![]));
    }
}

#[test]
fn ignored_settings_are_logged_at_startup() {
    let folder = tempfile::tempdir().unwrap();
    let sets = [
        "lazyCursorRecovery=true",
        "brokerServisePort=1",
        "journalSyncData=false",
    ];
    let mut child = standalone(folder.path(), &sets)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    assert!(line.starts_with("hulse is ready: "), "{line}");
    child.kill().unwrap();
    let mut output = String::new();
    child
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut output)
        .unwrap();
    child.wait().unwrap();
    for part in [
        "not supported in this version: lazyCursorRecovery (--set)",
        "did you mean brokerServicePort?",
        "journalSyncData=false (--set) is ignored",
    ] {
        assert_eq!(output.matches(part).count(), 1, "{part}: {output}");
    }
}

#[test]
fn excess_connection_gets_an_error_before_close() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["brokerMaxConnections=1"]);
    let _first = TcpStream::connect(&broker.binary).unwrap();
    let mut second = TcpStream::connect(&broker.binary).unwrap();
    let mut output = Vec::new();
    second.read_to_end(&mut output).unwrap();
    let mut bytes = output.as_slice().into();
    let frame = decode_frame(&mut bytes, 1 << 20).unwrap().unwrap();
    let Some(Cmd::Error(error)) = frame.command.cmd else {
        panic!("{frame:?}")
    };
    assert_eq!(error.error(), ServerError::NotAllowedError);
    assert_eq!(error.request_id, Some(u64::MAX));
    assert!(
        error.message().contains("brokerMaxConnections"),
        "{error:?}"
    );
}

#[test]
fn incomplete_data_directory_is_rejected_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    broker.signal("TERM");
    for half in ["metadata.redb", "log"] {
        let (whole, aside) = (folder.path().join(half), folder.path().join("aside"));
        std::fs::rename(&whole, &aside).unwrap();
        let (code, output) = failure(run(&mut standalone(folder.path(), &[])));
        assert_eq!(code, Some(1));
        assert!(output.contains(half), "{output}");
        assert!(!whole.exists(), "{half}");
        std::fs::rename(&aside, &whole).unwrap();
    }
    Broker::start(folder.path(), &[]);
}

#[test]
fn invalid_data_directory_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let rejected = |path: &std::path::Path| {
        let (code, output) = failure(run(&mut standalone(path, &[])));
        assert_eq!(code, Some(1));
        output
    };
    let connection = folder.path().join("link");
    std::os::unix::fs::symlink(folder.path().join("nowhere"), &connection).unwrap();
    let output = rejected(&connection);
    assert!(
        output.contains("which is not a directory; choose"),
        "{output}"
    );
    let file = folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    let output = rejected(&file);
    assert!(output.contains("is a file; choose a directory"), "{output}");
    let output = rejected(folder.path());
    assert!(
        output.contains("contains file but no broker data"),
        "{output}"
    );
    let mut command = standalone(
        &folder.path().join("new"),
        &["bindAddress=no.such.host.invalid"],
    );
    let (_, output) = failure(run(&mut command));
    assert!(output.contains("--set bindAddress=ADDRESS"), "{output}");
}

#[test]
fn immediate_second_sigterm_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    let pid = broker.pid().to_string();
    let sent = Command::new("kill").args(["-TERM", &pid]).status();
    assert!(sent.unwrap().success());
    // The broker may have exited already.
    let (code, output) = broker.signal_if_running("TERM");
    assert_eq!((code, output.as_str()), (Some(0), "hulse has stopped\n"));
}

#[test]
fn sigxfsz_does_not_kill_the_broker() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let pid = broker.pid().to_string();
    let sent = Command::new("kill").args(["-XFSZ", &pid]).status();
    assert!(sent.unwrap().success());
    broker.produce("t", &["one"]);
}

#[test]
fn a_command_too_large_ends_its_connection_and_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut peer = TcpStream::connect(&broker.binary).unwrap();
    let connect = BaseCommand::new(Cmd::Connect(CommandConnect {
        client_version: Some("hostile".to_owned()),
        protocol_version: Some(21),
        ..CommandConnect::default()
    }));
    let mut bytes = BytesMut::new();
    encode_command(&connect, &mut bytes);
    peer.write_all(&bytes).unwrap();
    let mut connected = [0; 4];
    peer.read_exact(&mut connected).unwrap();
    // Within the frame limit, but the command fills the frame, like an ACK of a million empty ids.
    let mut lengths = Vec::new();
    lengths.extend_from_slice(&2_000_004u32.to_be_bytes());
    lengths.extend_from_slice(&2_000_000u32.to_be_bytes());
    peer.write_all(&lengths).unwrap();
    let mut rest = Vec::new();
    // The broker closes without waiting for the rest, having sent only CONNECTED.
    peer.read_to_end(&mut rest).unwrap();
    assert_eq!(rest.len(), u32::from_be_bytes(connected) as usize);
    broker.produce("t", &["one"]);
}

#[cfg(target_os = "linux")]
#[test]
fn open_file_limit_is_raised() {
    let folder = tempfile::tempdir().unwrap();
    let plain = standalone(folder.path(), &[]);
    // Start with a low soft limit, as a shell would.
    let mut child = Command::new("sh")
        .args(["-c", "ulimit -S -n 200 && exec \"$@\"", "sh"])
        .arg(plain.get_program())
        .args(plain.get_args())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", child.id())).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    let files = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"));
    let numbers: Vec<&str> = files.unwrap().split_whitespace().collect();
    assert_eq!(numbers[0], numbers[1], "{limits}");
    assert_ne!(numbers[0], "200");
}

/// Simulates a log file on a full disk.
#[test]
fn it_serves_though_its_log_cannot_be_written() {
    let folder = tempfile::tempdir().unwrap();
    let log = std::fs::File::options().write(true).open("/dev/full");
    let mut command = standalone(folder.path(), &[]);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(log.unwrap())
        .spawn()
        .unwrap();
    let mut output = String::new();
    let out = child.stdout.take().unwrap();
    BufReader::new(out).read_line(&mut output).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(output.starts_with("hulse is ready"), "{output}");
}

/// With deduplication, a producer that outlasts the restore would lose messages to its namesake.
#[test]
fn generated_producer_names_do_not_repeat_after_a_restore() {
    // An empty directory stands for the backup.
    let [before, after] = [(); 2].map(|()| {
        let folder = tempfile::tempdir().unwrap();
        let broker = Broker::start(folder.path(), &[]);
        broker.produce("t", &["m"]);
        let page: serde_json::Value = broker
            .get("/hulse/peek/persistent/public/default/t")
            .1
            .parse()
            .unwrap();
        page["entries"][0]["producer"].as_str().unwrap().to_owned()
    });
    assert_ne!(before, after);
}
