use crate::config::check::check;
use crate::config::layers::RawConfig;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// Writes `bytes` to a file and reads it as configuration.
fn read(bytes: &[u8]) -> (PathBuf, Result<RawConfig, String>, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("broker.conf");
    std::fs::write(&path, bytes).unwrap();
    let mut config = RawConfig::default();
    let result = config.read_file(&path).map_err(|error| error.to_string());
    (path, result.map(|()| config), folder)
}

fn read_error(bytes: &[u8]) -> String {
    let (path, result, _folder) = read(bytes);
    result
        .unwrap_err()
        .replace(&path.display().to_string(), "conf")
}

fn environment(variables: &[(&str, &str)]) -> RawConfig {
    let mut config = RawConfig::default();
    let variables = variables
        .iter()
        .map(|(name, value)| (name.into(), value.into()));
    config.read_environment(variables).unwrap();
    config
}

#[test]
fn set_overrides_environment_overrides_file() {
    let (_, config, _folder) = read(b"clusterName=a\nmaxProducersPerTopic=1\nhulse.shards=2\n");
    let mut config = config.unwrap();
    let variables = [
        ("PULSAR_PREFIX_clusterName", " b "),
        ("PULSAR_PREFIX_maxProducersPerTopic", "2"),
        ("PULSAR_MEM", "-Xmx1g"),
    ];
    let variables = variables.map(|(name, value)| (name.into(), value.into()));
    config.read_environment(variables.into_iter()).unwrap();
    config.read_set("maxProducersPerTopic=3").unwrap();
    let checked = check(&config).unwrap();
    assert!(checked.warnings.is_empty(), "{:?}", checked.warnings);
    assert_eq!(checked.settings.cluster, "b");
    assert_eq!(checked.settings.topics.producers_max, 3);
    assert_eq!(checked.settings.shards, 2);
}

#[test]
fn a_bad_value_of_the_environment_names_the_variable() {
    let text = check(&environment(&[("PULSAR_PREFIX_maxMessageSize", "5MB")]))
        .unwrap_err()
        .to_string();
    assert!(
        text.starts_with(
            "maxMessageSize=5MB (environment variable PULSAR_PREFIX_maxMessageSize) is not allowed"
        ),
        "{text}"
    );
    let mut config = RawConfig::default();
    let value = OsString::from_vec(vec![b'a', 0xff]);
    let error = config
        .read_environment([(OsString::from("PULSAR_PREFIX_clusterName"), value)].into_iter())
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "clusterName (environment variable PULSAR_PREFIX_clusterName) is not UTF-8: \
         expected UTF-8, or \\uXXXX in a file for what is not ASCII"
    );
}

#[test]
fn variables_without_the_prefix_are_named_but_not_read() {
    let config = environment(&[
        ("clusterName", "elsewhere"),
        ("maxProducersPerTopic", "0"),
        ("authenticationEnabled", "false"),
        ("hulse.shards", "9"),
        ("HOME", "/"),
    ]);
    let checked = check(&config).unwrap();
    assert_eq!(checked.settings, hulse_broker::BrokerSettings::default());
    assert_eq!(
        checked.warnings,
        ["environment variables ignored because they lack the prefix PULSAR_PREFIX_: clusterName"]
    );
}

#[test]
fn last_value_of_a_repeated_key_wins_with_a_notice() {
    let (path, config, _folder) = read(b"clusterName=a\n\nclusterName = b\n");
    let checked = check(&config.unwrap()).unwrap();
    assert_eq!(checked.settings.cluster, "b");
    assert_eq!(
        checked
            .warnings
            .join("\n")
            .replace(path.to_str().unwrap(), "conf"),
        "repeated keys, the last value is used: clusterName (conf:3 overrides conf:1)"
    );
    let warnings = |bytes| check(&read(bytes).1.unwrap()).unwrap().warnings;
    let text = warnings(b"tokenSecretKey=xyzzy1\ntokenSecretKey=xyzzy2\n").join("\n");
    assert!(
        text.contains("repeated") && !text.contains("xyzzy"),
        "{text}"
    );
    assert!(warnings(b"clusterName=a\nclusterName: a\n").is_empty());
}

#[test]
fn invalid_utf8_is_allowed_only_in_comments() {
    assert_eq!(
        read_error(b"clusterName=a\nadvertisedAddress=m\xfcller\n"),
        "advertisedAddress (conf:2) is not UTF-8: \
         expected UTF-8, or \\uXXXX in a file for what is not ASCII"
    );
    let (_, config, _folder) = read(b"# gr\xfc\xdfe\nsuperUserRoles=m\\u00fcller\n");
    assert_eq!(
        config.unwrap().get("superUserRoles").unwrap().text,
        "müller"
    );
}

#[test]
fn byte_order_mark_is_stripped() {
    let (_, config, _folder) = read(b"\xef\xbb\xbfclusterName=a\n");
    assert_eq!(config.unwrap().get("clusterName").unwrap().text, "a");
}

#[test]
fn oversized_input_is_rejected_without_echo() {
    let mut long = b"superUserRoles=".to_vec();
    long.extend(vec![b'x'; 64 * 1024 + 1]);
    assert_eq!(
        read_error(&long),
        "superUserRoles (conf:1) is too long: expected a key of at most 1024 and a value of at most 65536 bytes"
    );
    let text = read_error(&[b'k'; 2000]);
    assert!(
        text.contains("kk... (2000 bytes) (conf:1) is too long"),
        "{text}"
    );
    let text = read_error(&vec![b'#'; 16 * 1024 * 1024 + 1]);
    assert_eq!(
        text,
        "cannot read configuration file conf: the file is larger than 16 MiB"
    );
}

#[test]
fn a_value_with_control_characters_stays_on_one_line() {
    let (_, config, _folder) = read(b"maxMessageSize=1\\n2\\u001b[31m\n");
    let text = check(&config.unwrap()).unwrap_err().to_string();
    assert!(
        text.starts_with("maxMessageSize=1\\n2\\u{1b}[31m ("),
        "{text}"
    );
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let mut config = RawConfig::default();
    for path in [folder.path().to_owned(), folder.path().join("none.conf")] {
        let text = config.read_file(&path).unwrap_err().to_string();
        let begin = format!("cannot read configuration file {}: ", path.display());
        assert!(text.starts_with(&begin), "{text}");
    }
}

#[test]
fn malformed_set_arguments_are_rejected() {
    let mut config = RawConfig::default();
    for word in ["port", "=secret", ""] {
        let text = config.read_set(word).unwrap_err().to_string();
        assert!(text.contains("expected key=value"), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}
