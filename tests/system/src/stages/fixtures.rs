//! `cargo xtask test fixtures`: lints each package of `fixtures/`, and installs it outside the
//! checkout with the manual's commands, first from the sources and then from its package.

mod manual;
mod project;

use super::dist::has_licenses;
use crate::support::checkout::Checkout;
use crate::support::java::FAST_START;
use anyhow::{Result, ensure};
use clap::ValueEnum;
use manual::Manual;
use project::Project;
use xtask::dist::{Distribution, fixtures};
use xtask::prepare::{PYTHON_VERSION, python_environment};
use xtask::report::Report;
use xtask::run::is_installed;
use xtask::workspace::Workspace;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Language {
    Python,
    Java,
    Node,
    Go,
    Rust,
}

/// Options of `cargo xtask test fixtures`.
///
/// `--long` adds Rust's example. The broker's own tests use that package too.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
    /// Only these languages.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Language>,
}

type Test = fn(&Project<'_>, &Distribution) -> Result<()>;

/// Tests the selected packages.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let distribution = Distribution::new(workspace, "fixtures")?;
    let checkout = Checkout::new(workspace)?;
    for &language in Language::value_variants() {
        let (name, title, program, test): (_, _, _, Test) = match language {
            _ if !options.only.is_empty() && !options.only.contains(&language) => continue,
            Language::Rust if options.only.is_empty() && !options.long => continue,
            Language::Python => ("python", "Python", "python3", python),
            Language::Java => ("java", "Java", "mvn", java),
            Language::Node => ("node", "Node.js", "npm", node),
            Language::Go => ("go", "Go", "go", go),
            Language::Rust => ("rust", "Rust", "cargo", rust),
        };
        let step = format!("the installation and example of fixtures/{name}");
        if !is_installed(program) {
            report.skip(&step, &format!("{program} is not on the PATH"));
            continue;
        }
        report.step(&step, || {
            let manual = Manual::read(workspace, title)?;
            let project = Project::new(workspace, &checkout, name, manual)?;
            test(&project, &distribution)
        });
    }
    Ok(())
}

fn python(project: &Project<'_>, distribution: &Distribution) -> Result<()> {
    let Project {
        manual,
        scratch,
        example,
        source,
        ..
    } = project;
    let environment = scratch.join(".venv");
    python_environment(PYTHON_VERSION, &environment)?;
    let in_venv = |script: &str| format!(". '{}/bin/activate'\n{script}", environment.display());
    let on_path = project.on_path();
    let uninstall = in_venv("pip uninstall --yes hulse-broker");

    let sample = manual.block("import pulsar")?;
    std::fs::write(scratch.join("test_orders.py"), sample)?;
    project.run_with_program(scratch, &in_venv(&manual.block("CHECKOUT")?))?;
    let without_program = r#"PATH=$VIRTUAL_ENV/bin; ! pytest"#;
    let failure = project.run(scratch, &in_venv(without_program))?;
    ensure!(
        failure.contains("cargo build --release"),
        "the error does not say how to get the program:\n{failure}"
    );

    project.run(scratch, &uninstall)?;
    let not_installed =
        r#"PYTHONPATH="$CHECKOUT/fixtures/python" pytest -p hulse_broker.pytest_plugin"#;
    project.run(scratch, &in_venv(&format!("{on_path} {not_installed}")))?;
    project.run(scratch, &in_venv(&manual.block("git+")?))?;
    project.run(scratch, &in_venv(&format!("{on_path} pytest")))?;

    project.run(scratch, &uninstall)?;
    project.offer(&fixtures::wheel(project.workspace, distribution)?)?;
    project.run(example, &in_venv(manual.package_command()?))?;
    let licenses = project.run(
        scratch,
        "echo .venv/lib/*/site-packages/hulse_broker-*/licenses",
    )?;
    has_licenses(&scratch.join(licenses.trim()))?;
    let tools = "pip install --quiet --no-compile -r requirements.txt mypy ruff";
    project.run(example, &in_venv(tools))?;
    project.run(source, &in_venv("ruff check .; mypy --strict hulse_broker"))?;
    project.run(example, &in_venv("hulse --version"))?;
    project.run(example, &in_venv("pytest -n 3")).map(drop)
}

fn java(project: &Project<'_>, distribution: &Distribution) -> Result<()> {
    // Maven would prefer its copy from an earlier installation, which has the same version.
    let forget = "rm -rf ~/.m2/repository/hulse/hulse-junit";
    let prepare = format!(
        "export JDK_JAVA_OPTIONS='{}' XDG_CACHE_HOME='{}'; {forget}; trap '{forget}' EXIT",
        FAST_START.join(" "),
        project.scratch.display()
    );
    let install = project.manual.block("CHECKOUT")?;
    let on_path = project.on_path();
    let from_sources = format!("{prepare}\n{install}\n{on_path} mvn -B test -Dtest=ScopesTest");
    project.run(&project.example, &from_sources)?;

    fixtures::maven(project.workspace, distribution)?;
    let unpack = format!(
        "jars='{}/maven/hulse/hulse-junit/{version}/hulse-junit-{version}'
        jar --list --file \"$jars.jar\" | grep META-INF/LICENSE
        jar --extract --file \"$jars-{}.jar\" META-INF",
        distribution.directory.display(),
        distribution.platform.classifier,
        version = env!("CARGO_PKG_VERSION"),
    );
    project.run(&project.scratch, &unpack)?;
    has_licenses(&project.scratch.join("META-INF"))?;
    let from_packages = format!(
        "{prepare}\nmvn -B test '-Dhulse.packages={}' -Dhulse.platform={}",
        distribution.directory.display(),
        distribution.platform.classifier
    );
    let output = project.run(&project.example, &from_packages)?;
    ensure!(
        output.contains("Tests run: 16, Failures: 0"),
        "Maven has not run the sixteen tests"
    );
    Ok(())
}

fn node(project: &Project<'_>, distribution: &Distribution) -> Result<()> {
    let Project {
        manual, example, ..
    } = project;
    let lint =
        "npm install --ignore-scripts; cp example/orders.test.js .; rm -r example; npm run lint";
    project.run(&project.source, lint)?;

    project.run(example, &manual.block("CHECKOUT")?)?;
    project.run_with_program(example, "npm ci; npm test")?;
    // npm puts the package's own script named `hulse` first on the path.
    let on_path = project.on_path();
    let version = "timeout 10 npm exec --no -- hulse --version";
    project.run(example, &format!("{on_path} {version}"))?;
    project.run(example, &format!("{on_path} HULSE_BIN=hulse {version}"))?;
    project.run(example, "npm uninstall hulse-broker")?;

    for package in fixtures::npm(project.workspace, distribution)? {
        project.offer(&package)?;
    }
    project.run(example, manual.package_command()?)?;
    project.run(example, "npm ci; npm test")?;
    let program = project.run(example, "echo node_modules/hulse-broker-*")?;
    has_licenses(&example.join(program.trim()))?;
    let version = project.run(example, "npm exec --no -- hulse --version")?;
    ensure!(
        version.starts_with("hulse "),
        "the command printed {version:?}"
    );
    Ok(())
}

fn go(project: &Project<'_>, distribution: &Distribution) -> Result<()> {
    project.offer(&fixtures::go(project.workspace, distribution)?)?;
    // A user's module already lists its client's dependencies and their checksums, which the example does not.
    let client = "go get github.com/apache/pulsar-client-go/pulsar@patch";
    project.run(&project.example, client)?;
    let from_sources = project.manual.block("CHECKOUT")?;
    for install in [&from_sources, project.manual.package_command()?] {
        project.run(&project.example, &format!("rm -rf hulsetest; {install}"))?;
        project.run_with_program(&project.example, "go test -count=1 .")?;
    }
    project
        .run(&project.example, "go vet . hulsetest")
        .map(drop)
}

fn rust(project: &Project<'_>, _: &Distribution) -> Result<()> {
    let on_path = project.on_path();
    let client = "cargo add --dev --git REPOSITORY_URL hulse-client --no-default-features";
    project.run(&project.example, "sed -i.old /REPOSITORY_/d Cargo.toml")?;
    project.run(&project.example, client)?;
    let from_sources = project.manual.block("CHECKOUT")?;
    for install in [&from_sources, project.manual.package_command()?] {
        project.run(&project.example, install)?;
        project.run(&project.example, &format!("{on_path} cargo test"))?;
    }
    let lint = "cargo clippy --all-targets -- -D warnings";
    project.run(&project.example, lint).map(drop)
}
