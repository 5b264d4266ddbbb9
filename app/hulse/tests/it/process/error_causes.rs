//! An error names its cause.

use super::values::with_broker;
use crate::support::{failure, run};
use hulse_admin_compare::http::call;

#[test]
fn a_definition_that_is_not_json_is_called_so() {
    with_broker(|broker| {
        let folder = tempfile::tempdir().unwrap();
        let proto = "// Orders.\nsyntax = \"proto3\";\nmessage Order { int64 id = 1; }\n";
        std::fs::write(folder.path().join("proto"), proto).unwrap();
        std::fs::write(folder.path().join("yaml"), "kind: record\n").unwrap();
        std::fs::write(folder.path().join("avsc"), r#""int""#).unwrap();
        broker.run("topics create t");
        let command = |line| run(broker.command(line).current_dir(folder.path()));
        assert!(command("schemas create t -t avro -f avsc").status.success());
        for (line, cause) in [
            (
                "schemas create t -t protobuf_native -f proto",
                "it is a .proto file, but must be JSON",
            ),
            (
                "schemas create t -t protobuf -f proto",
                "it is a .proto file, which needs the type",
            ),
            (
                "schemas create t -t protobuf_native -f yaml",
                "it is not valid JSON",
            ),
            ("schemas create t -t avro -f yaml", "it is not valid JSON"),
            ("pulsar-admin schemas upload t -f proto", "not a .proto"),
            ("produce t --encode -m word", "it is not valid JSON"),
        ] {
            let error = failure(command(line)).1;
            assert!(error.contains(cause), "{line}: {error}");
        }
    });
}

#[test]
fn a_name_that_is_no_namespace_is_told_the_form_of_one() {
    with_broker(|broker| {
        for line in [
            "topics list public",
            "topics list public/",
            "topics list public/default/t",
            "topics list persistent://public/default",
            "topics describe public//t",
            "namespaces create public",
            "top public",
            "pulsar-admin topics list public",
            "pulsar-admin namespaces policies public",
        ] {
            let error = failure(run(&mut broker.command(line))).1;
            assert!(
                error.contains("it should be <tenant>/<namespace>"),
                "{line}: {error}"
            );
        }
        for verb in ["policies get", "permissions list", "subscriptions list"] {
            for (name, is_tenant) in [("public", true), ("other", false)] {
                let (code, error) = failure(run(&mut broker.command(&format!("{verb} {name}"))));
                assert_eq!(
                    (code, error.contains("is a tenant")),
                    (Some(3), is_tenant),
                    "{error}"
                );
            }
        }
    });
}

/// Apache Pulsar answers 400 for the subscription, and 500 for the other parts.
#[test]
fn a_websocket_path_is_told_the_part_that_it_lacks() {
    with_broker(|broker| {
        for (path, cause) in [
            (
                "v2/consumer/persistent/public/default/t/",
                "SUBSCRIPTION is missing",
            ),
            (
                "v2/consumer/persistent/public/default/t",
                "SUBSCRIPTION is missing",
            ),
            ("v3/consumer/?topics=t", "SUBSCRIPTION is missing"),
            (
                "v2/consumer/persistent/public/default//s",
                "TOPIC is missing",
            ),
            ("v2/producer/persistent/public/default/", "TOPIC is missing"),
            ("v2/producer/persistent/public//t", "NAMESPACE is missing"),
            ("v2/reader/persistent//default/t", "TENANT is missing"),
            ("v2/reader/public/default/t", "DOMAIN is neither"),
            ("v2/reader/persistent/public/default/t/s", "too many parts"),
        ] {
            let response = call(&broker.web, "GET", &format!("/ws/{path}"), "").unwrap();
            assert_eq!(response.status, 400, "{path}");
            assert!(response.body.contains(cause), "{path}: {response:?}");
        }
        assert_eq!(broker.get("/ws/v2/producers/x").0, 404);
    });
}

/// Apache Pulsar answers 404 too.
#[test]
fn a_path_that_ends_in_an_empty_name_is_not_called_unimplemented() {
    with_broker(|broker| {
        for (method, path) in [
            ("PUT", "/admin/v2/persistent/public/default/t/subscription/"),
            (
                "DELETE",
                "/admin/v2/persistent/public/default/t/subscription/",
            ),
            ("POST", "/topics/persistent/public/default/"),
        ] {
            let response = call(&broker.web, method, path, "").unwrap();
            assert_eq!(response.status, 404, "{path}");
            assert!(
                response.body.contains("lacks its last part"),
                "{response:?}"
            );
        }
    });
}
