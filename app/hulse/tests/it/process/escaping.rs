//! Control characters in names and properties never reach a terminal or a log unescaped.

use crate::support::{Broker, failure, hulse, run, text};

const NAME: &str = "a\x1b[2J\n\u{9b}b";
const ESCAPED: &str = r"a\u{1b}[2J\n\u{9b}b";

fn assert_one_escaped_line(output: &str, escaped: &str) {
    assert!(output.contains(escaped), "{output:?}");
    let line = output.strip_suffix('\n').unwrap();
    assert!(!line.contains(char::is_control), "{output:?}");
}

#[test]
fn why_lag_and_consume_escape_names_but_not_payloads() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let produce = [
        "produce",
        "t",
        "-k",
        NAME,
        "-m",
        "x\ty",
        "-n",
        "2",
        "--url",
        &broker.url,
    ];
    text(run(&mut hulse(&produce)));
    let lines = broker.consume("t", 1, &["-s", NAME, "-l"]);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(
        lines[0].ends_with(&format!(" key={ESCAPED}\tx\ty")),
        "{lines:?}"
    );
    let web = format!("http://{}", broker.web);
    for command in ["why", "lag"] {
        let output = text(run(&mut hulse(&[command, "t", NAME, "--url", &web])));
        assert_one_escaped_line(&output, ESCAPED);
    }
}

#[test]
fn log_events_and_errors_are_escaped() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join(NAME);
    let config = |format: &str| run(hulse(&["config", "--log-format", format, "-c"]).arg(&file));
    let formats = [("text", ESCAPED), ("json", r"a\u001b[2J\n\u009bb")];
    for (format, escaped) in formats {
        assert_one_escaped_line(&failure(config(format)).1, escaped);
    }
    // The warning names the file.
    std::fs::write(&file, "lazyCursorRecovery=true").unwrap();
    for (format, escaped) in formats {
        assert_one_escaped_line(&String::from_utf8(config(format).stderr).unwrap(), escaped);
    }
}
