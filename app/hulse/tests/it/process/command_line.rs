//! CLI behaviour on invalid or missing arguments and on stdin and stdout errors.

use crate::support::{Broker, failure, hulse, run, standalone, text};
use std::ffi::OsStr;
use std::fs::File;
use std::net::TcpStream;
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;

#[test]
fn without_a_command_it_prints_help() {
    let output = text(run(&mut hulse(&[])));
    for word in ["standalone", "config", "produce", "consume", "--help"] {
        assert!(output.contains(word), "{word}: {output}");
    }
}

#[test]
fn bad_value_exits_with_2_before_startup() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (code, output) = failure(run(&mut standalone(&data, &["maxMessageSize=big"])));
    assert_eq!(code, Some(2));
    assert!(
        output.contains("maxMessageSize=big (--set) is not allowed: expected whole bytes"),
        "{output}"
    );
    assert!(!data.exists());
}

#[test]
fn a_bad_line_of_a_file_is_named_with_its_number() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("broker.conf");
    std::fs::write(&file, "# a comment\n\nkeepAliveIntervalSeconds = never\n").unwrap();
    let mut command = hulse(&["standalone", "-c"]);
    let (code, output) = failure(run(command.arg(&file)));
    assert_eq!(code, Some(2));
    assert!(
        output.contains(&format!(
            "keepAliveIntervalSeconds=never ({}:3)",
            file.display()
        )),
        "{output}"
    );
    let (code, output) = failure(run(&mut hulse(&["standalone", "-c", "no-such-file.conf"])));
    assert_eq!(code, Some(2));
    assert!(output.contains("no-such-file.conf"), "{output}");
}

#[test]
fn client_commands_need_a_valid_reachable_url() {
    let (code, output) = failure(run(&mut hulse(&[
        "produce",
        "t",
        "-m",
        "x",
        "--url",
        "localhost:6650",
    ])));
    assert_eq!(code, Some(2));
    assert!(output.contains("expected pulsar://host:port"), "{output}");
    // Nothing listens on port 1.
    let (code, output) = failure(run(&mut hulse(&[
        "consume",
        "t",
        "-s",
        "s",
        "--url",
        "pulsar://127.0.0.1:1",
    ])));
    assert_eq!(code, Some(6));
    assert!(
        output.contains("127.0.0.1:1") && output.contains("hulse standalone"),
        "{output}"
    );
    let (code, output) = failure(run(&mut hulse(&[
        "produce",
        "a/b",
        "-m",
        "x",
        "--url",
        "pulsar://127.0.0.1:1",
    ])));
    assert_eq!(code, Some(2));
    assert!(output.contains("'a/b'"), "{output}");
}

#[test]
fn non_utf8_data_directory_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join(OsStr::from_bytes(b"d\xff"));
    let (code, output) = failure(run(&mut standalone(&data, &[])));
    assert_eq!(code, Some(2));
    assert!(output.contains("(--data-dir) is not UTF-8"), "{output}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn excessive_bench_duration_is_rejected() {
    let seconds = u64::MAX.to_string();
    let (code, _) = failure(run(&mut hulse(&["bench", "--seconds", &seconds])));
    assert_eq!(code, Some(2));
}

#[test]
fn rejected_connection_fails_with_the_reason() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["brokerMaxConnections=1"]);
    let rejected = |address: &str, reason: &str, status| {
        let url = format!("pulsar://{address}");
        let (code, output) = failure(run(&mut hulse(&["produce", "t", "-m", "x", "--url", &url])));
        assert_eq!(code, Some(status));
        assert!(
            output.contains(address) && output.contains(reason),
            "{output}"
        );
    };
    rejected(&broker.web, "is this the web port?", 6);
    let _first = TcpStream::connect(&broker.binary).unwrap();
    rejected(&broker.binary, "brokerMaxConnections", 1);
}

#[test]
fn closed_stdout_succeeds_and_full_stdout_fails() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let web = format!("http://{}", broker.web);
    for arguments in [
        ["produce", "t", "-m", "x", "--url", &broker.url].as_slice(),
        &["why", "t", "--url", &web],
        &["lag", "t", "--url", &web],
    ] {
        let code_with = |out: Stdio| {
            let mut command = hulse(arguments);
            let status = command.stdout(out).stderr(Stdio::null()).status();
            status.unwrap().code()
        };
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        assert_eq!(code_with(writer.into()), Some(0), "{arguments:?}");
        let full = File::options().write(true).open("/dev/full").unwrap();
        assert_eq!(code_with(full.into()), Some(1), "{arguments:?}");
    }
}

#[test]
fn lines_that_cannot_be_read_are_a_failure() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"), &[]);
    let mut command = hulse(&["produce", "t", "--url", &broker.url]);
    let (code, output) = failure(run(command.stdin(File::open(folder.path()).unwrap())));
    assert_eq!(code, Some(1));
    let expected = "0 messages were stored, then stdin could not be read";
    assert!(output.contains(expected), "{output}");
}

#[test]
fn bash_completes_commands_and_options() {
    let script = text(run(&mut hulse(&["completions", "bash"])));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("hulse.bash");
    std::fs::write(&file, script).unwrap();
    let complete = r#"source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        _hulse hulse "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD-1]}"; echo "${COMPREPLY[*]}""#;
    for (words, expected) in [
        ("hulse stand", "standalone\n"),
        ("hulse config --ch", "--changed\n"),
    ] {
        let mut bash = std::process::Command::new("bash");
        bash.args(["-c", complete])
            .arg(&file)
            .args(words.split(' '));
        assert_eq!(text(run(&mut bash)), expected);
    }
}

#[test]
fn bookie_and_cluster_commands_need_a_metadata_store() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    for (arguments, cause) in [
        (
            &["bookie", "--data-dir", data.to_str().unwrap()][..],
            "metadataServiceUri is not set",
        ),
        (&["cluster", "status"][..], "--metadata-store URL"),
    ] {
        let mut command = hulse(arguments);
        let (code, output) = failure(run(command.env_remove("PULSAR_BOOKKEEPER_CONF")));
        assert_eq!(code, Some(2));
        assert!(output.contains(cause), "{output}");
    }
    assert!(!data.exists());
}
