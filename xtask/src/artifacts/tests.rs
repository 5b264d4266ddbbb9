use super::*;
use serde_json::json;

/// A build whose only executable is this one.
fn artifacts(id: &str, is_test: bool) -> Artifacts {
    let message = json!({
        "package_id": id,
        "manifest_path": env!("CARGO_MANIFEST_PATH"),
        "target": {"name": "it", "test": is_test},
        "profile": {"test": true},
        "executable": std::env::current_exe().unwrap(),
    });
    Artifacts::parse(message.to_string())
}

#[test]
fn messages_name_the_package() {
    for (id, name) in [
        ("path+file:///a/b#c@1.0.0", "c"),
        ("path+file:///a/b#1.0.0", "b"),
    ] {
        assert_eq!(artifacts(id, true).tests[0].package, name);
        assert!(artifacts(id, false).tests.is_empty());
    }
}

#[test]
fn a_selection_without_tests_fails() {
    let run = |packages, module, options| {
        let tests = Tests {
            beside: &[],
            packages,
            module,
            options,
            filters: &["messages_name"],
            environment: &[],
        };
        artifacts("path+file:///a#1.0.0", true).run(&tests)
    };
    run(&["a"], "artifacts::", &[]).unwrap();
    assert!(run(&[], "tests::", &[]).is_err());
    assert!(run(&[], "artifacts::", &["--ignored"]).is_err());
    assert!(run(&["a", "b"], "artifacts::", &[]).is_err());
}

#[test]
fn a_test_that_is_left_out_must_exist() {
    let command = |package, repetitions| {
        let build = artifacts(&format!("path+file:///{package}#1.0.0"), true);
        build.tests[0].command_for(repetitions)
    };
    let error = command("hulse-topic", &Repetitions::QUICK).unwrap_err();
    assert!(error.to_string().contains("has no test"), "{error}");
    for (package, repetitions) in [
        ("hulse-topic", &Repetitions::USUAL),
        ("hulse-topic", &Repetitions::LONG),
        ("other", &Repetitions::QUICK),
    ] {
        assert_eq!(command(package, repetitions).unwrap().get_args().len(), 0);
    }
}

#[test]
fn the_account_of_failures_is_kept() {
    let output = "running 1 test\n\nfailures:\n\n---- a stdout ----\nno answer\n";
    let kept = "\n    failures:\n    ---- a stdout ----\n    no answer";
    assert_eq!(show_output(output.as_bytes()), kept);
    assert_eq!(show_output(&b"running 0 tests\n"[..]), "");
}
