//! Builds the example of `hulse-client`'s README as a project outside the checkout, and runs it.
//! Outside, no other package of the workspace enables features for it.

use crate::support::broker::Broker;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::free_port;
use hulse_util::tls::test_certificates::TestCa;
use std::fs;
use std::process::Command;
use xtask::run::{BUILD_TIMEOUT, cargo, run_checked};
use xtask::workspace::Workspace;

/// What the README has in place of the repository's URL.
const PLACEHOLDER: &str = "\"REPOSITORY_URL\"";

const FEATURES: &str =
    "avro encryption oauth2 opentelemetry protobuf schemars tls tls-aws-lc-rs tls-ring zstd";

/// What an application with the feature `tls` adds to its manifest and to `main`.
const OWN_PROVIDER: [&str; 2] = [
    r#"rustls = { version = "0.23", default-features = false, features = ["ring"] }"#,
    "rustls::crypto::ring::default_provider().install_default().unwrap();",
];

/// The project uses the last commit, and the README's first `toml`, `rust` and `text` blocks as its
/// dependencies, source and expected output. It runs without default features or a C compiler, is
/// checked with each feature alone, and runs over TLS with each provider.
pub fn run(workspace: &Workspace) -> Result<()> {
    let readme = fs::read_to_string(workspace.root.join("client/client/README.md"))?;
    let project = tempfile::tempdir()?;
    let (ca, tls_port) = (TestCa::new(project.path()), free_port()?);
    let files = ca.issue("broker", &["127.0.0.1"]);
    let settings: [&str; 3] = [
        &format!("brokerServicePortTls={tls_port}"),
        &format!("tlsCertificateFilePath={}", files.certificate.display()),
        &format!("tlsKeyFilePath={}", files.key.display()),
    ];
    let broker = Broker::start_with(&workspace.hulse()?, &project.path().join("data"), &settings)?;
    fs::create_dir(project.path().join("src"))?;
    let cargo_with = |features: &str, [dependency, statement]: [&str; 2]| -> Result<Command> {
        let features = Vec::from_iter(features.split_whitespace());
        let root = workspace.root.display();
        // Released programs have this requirement.
        let source = format!(
            "\"file://{root}\", version = \"0.1\", default-features = false, features = {features:?}"
        );
        let dependencies = block(&readme, "toml")?.replace(PLACEHOLDER, &source) + dependency;
        let manifest =
            format!("[package]\nname = \"example\"\nedition = \"2024\"\n\n{dependencies}");
        fs::write(project.path().join("Cargo.toml"), manifest)?;
        let main = block(&readme, "rust")?.replacen("let ", &format!("{statement} let "), 1);
        fs::write(project.path().join("src/main.rs"), main)?;
        let mut command = cargo();
        command.current_dir(project.path()).arg("--quiet");
        Ok(command)
    };
    let run_example = |command: &mut Command, url: &str| {
        // The variable must not reach cargo, which needs the system's certificates.
        let runner = format!(
            "target.'cfg(unix)'.runner = ['env', 'SSL_CERT_FILE={}']",
            ca.certificate_path().display()
        );
        command.args(["--config", &runner, "run", "--", url]);
        let (output, expected) = (
            run_checked(command, BUILD_TIMEOUT)?,
            block(&readme, "text")?,
        );
        ensure!(output == expected, "expected {expected:?}, got {output:?}");
        Ok(())
    };
    let no_compiler = [("CC", "false"), ("CXX", "false")];
    run_example(cargo_with("", [""; 2])?.envs(no_compiler), &broker.url)?;
    for feature in FEATURES.split(' ') {
        run_checked(cargo_with(feature, [""; 2])?.arg("check"), BUILD_TIMEOUT).context(feature)?;
    }
    let url = format!("pulsar+ssl://127.0.0.1:{tls_port}");
    for (feature, additions) in [
        ("tls-ring", [""; 2]),
        ("tls", OWN_PROVIDER),
        ("default", [""; 2]),
    ] {
        run_example(&mut cargo_with(feature, additions)?, &url).context(feature)?;
    }
    Ok(())
}

/// The first code block in a language.
fn block<'a>(page: &'a str, language: &str) -> Result<&'a str> {
    let block = || {
        let (_, rest) = page.split_once(&format!("```{language}"))?;
        Some(rest.split_once('\n')?.1.split_once("```")?.0)
    };
    block().with_context(|| format!("the README has no {language} block"))
}
