//! The completion of names.

use crate::support::{Broker, hulse, run, text};
use std::process::Command;

/// `$1` are the words as bash splits them, separated by `|`.
const COMPLETE: &str = r#"source "$0"; IFS='|' read -ra COMP_WORDS <<<"$1|"; COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
    _hulse "${COMP_WORDS[0]}" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD-1]}"; echo "${COMPREPLY[*]}""#;

#[test]
fn bash_completes_the_names_of_the_broker_on_the_command_line() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"), &[]);
    for line in [
        "topics create orders -p 2",
        "topics create o$(id)",
        "subscriptions create orders audit",
    ] {
        broker.run(line);
    }
    let web = format!("http://{}", broker.web);
    text(run(
        hulse(&["contexts", "save", "prod", &web]).env("XDG_CONFIG_HOME", folder.path())
    ));
    let file = folder.path().join("hulse.bash");
    std::fs::write(&file, text(run(&mut hulse(&["completions", "bash"])))).unwrap();
    let url = format!("--url|{}", web.replace(':', "|:|"));
    for (words, expected) in [
        ("topics|describe|URL|o", r"o\$\(id\) orders"),
        (
            "tail|--context|prod|persistent|:|//public/default/or",
            "//public/default/orders",
        ),
        ("tail|URL|public/d", "public/default/"),
        ("topics|describe|URL|'o$", "o$(id)"),
        ("why|URL|orders|", "audit"),
        ("consume|orders|URL|-s|a", "audit"),
        (
            "subscriptions|list|URL|public/d",
            "public/default public/default/",
        ),
        ("policies|set|orders|ret", "retention"),
        ("top|--context|=|", "prod"),
        ("contexts|use|p", "prod"),
        ("topics|desc", "describe"),
        ("tail|--url|http|:|//127.0.0.1|:|1|o", ""),
    ] {
        let words = format!(
            "{}|{}",
            env!("CARGO_BIN_EXE_hulse"),
            words.replace("URL", &url)
        );
        let mut bash = Command::new("bash");
        bash.args(["-c", COMPLETE]).arg(&file).arg(&words);
        let printed = text(run(bash.env("XDG_CONFIG_HOME", folder.path())));
        assert_eq!(printed.trim_end(), expected, "{words}");
    }
}
