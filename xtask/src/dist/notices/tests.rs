use super::{libraries_of, render};
use serde_json::{Value, json};

const TREE: &str = "hulse v0.2.0 (/a/app/hulse)\nbytes v1.0.0\nhulse-io v0.2.0 (/a/base/io) (*)\n\
                    cel v0.1.0\nbytes v1.0.0 (*)\nsnap v2.0.0\n";

fn bundle(libraries: &[(&str, &str, &str)]) -> Value {
    let library = |(name, version, text): &(&str, &str, &str)| {
        json!({
            "package_name": name, "package_version": version, "license": "MIT", "repository": "URL",
            "licenses": [{"license": "MIT", "text": text}],
        })
    };
    json!({"third_party_libraries": Vec::from_iter(libraries.iter().map(library))})
}

#[test]
fn each_text_stands_once_after_the_libraries_of_the_program() {
    let bundle = bundle(&[
        ("bytes", "1.0.0", "Copyright A"),
        ("cel", "0.1.0", "NOT FOUND"),
        ("snap", "2.0.0", "Copyright A\n"),
        ("windows-sys", "1.0.0", "Copyright B"),
    ]);
    let notices = render(&bundle, libraries_of(TREE)).unwrap();
    assert!(notices.contains("=\nbytes 1.0.0 (MIT) URL\nsnap 2.0.0 (MIT) URL\n\nCopyright A\n"));
    assert!(notices.contains("cel 0.1.0 (MIT) URL\n\nThese libraries are published without"));
    assert!(!notices.contains("Copyright B"));
}

#[test]
fn a_library_without_a_notice_is_an_error() {
    let bundle = bundle(&[("bytes", "1.0.0", "A"), ("cel", "0.1.0", "B")]);
    let error = render(&bundle, libraries_of(TREE)).unwrap_err();
    assert!(error.to_string().contains("snap v2.0.0"), "{error}");
}
