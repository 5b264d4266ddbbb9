//! `cargo xtask test ecosystem`: frameworks, connectors and the newest tools, each on its own broker.

mod admin;
mod debezium;
mod flink;
mod functions;
mod java_client;
mod local_runner;
mod postgres;
mod pulsar_5;
mod spring;
mod websocket;

use anyhow::Result;
use clap::builder::PossibleValuesParser;
use xtask::report::Report;
use xtask::run::is_installed;
use xtask::workspace::Workspace;

/// A test, and its row in docs/reference/clients.md.
struct Part {
    name: &'static str,
    program: &'static str,
    covers: &'static str,
    run: fn(&Workspace) -> Result<()>,
}

const PARTS: &[Part] = &[
    Part {
        name: "java-5",
        program: "Java client 5.0.1 (`pulsar-client-original`)",
        covers: "Every scenario of the older Java client",
        run: java_client::run,
    },
    Part {
        name: "admin-5",
        program: "`pulsar-admin` 5.0.1, on Java 21 or later",
        covers: "[Everyday commands](../../guests/java-tools/admin-5.tsv) for tenants, namespaces, \
                 policies, topics, subscriptions and schemas",
        run: admin::run,
    },
    Part {
        name: "pulsar-5",
        program: "`pulsar-client-v5` 5.0.1",
        covers: "[The v5 API and the other additions](../use/pulsar-5.md), standalone and on clusters",
        run: pulsar_5::run,
    },
    Part {
        name: "websocket",
        program: "`pulsar-client` and `pulsar-perf` 4.0.8, and Chromium",
        covers: "Producers, consumers and readers of the [WebSocket API](../use/websocket.md)",
        run: websocket::run,
    },
    Part {
        name: "spring",
        program: "`spring-boot-starter-pulsar` 4.0.10",
        covers: "Topic provisioning, the template, single and batch listeners, a JSON schema, dead \
                 letters and a reader",
        run: spring::run,
    },
    Part {
        name: "flink",
        program: "Flink 1.20.5, connector 4.1.0-1.18",
        covers: "The source and the at-least-once sink on partitioned topics, with a restart from a \
                 checkpoint. The exactly-once sink uses [transactions](#transactions).",
        run: flink::run,
    },
    Part {
        name: "functions",
        program: "[LocalRunner](../use/functions.md) 4.0.8",
        covers: "A Java source, function and sink with token authentication, retries and dead letters",
        run: functions::run,
    },
    Part {
        name: "debezium",
        program: "`pulsar-io-debezium-postgres` 4.0.8, in LocalRunner",
        covers: "A snapshot, inserts, updates, deletes and a new column; resuming after kills of the \
                 broker and the connector",
        run: debezium::run,
    },
];

/// Options of `cargo xtask test ecosystem`.
#[derive(clap::Args)]
pub struct Options {
    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(PARTS.iter().map(|part| part.name)))]
    only: Vec<String>,
}

/// As the context of an error, says that the machine lacks this program, which skips the part.
#[derive(Debug)]
struct Missing(&'static str);

impl std::fmt::Display for Missing {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} is not available", self.0)
    }
}

/// Runs the selected parts in order.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    if !["javac", "mvn"].iter().all(is_installed) {
        return report.skip("ecosystem", "a JDK and Maven must be on the PATH");
    }
    for part in PARTS {
        if !options.only.is_empty() && !options.only.iter().any(|it| it == part.name) {
            continue;
        }
        let (name, started) = (
            format!("ecosystem: {}", part.name),
            std::time::Instant::now(),
        );
        println!("\n== {name}");
        match (part.run)(workspace) {
            Ok(()) => report.pass(&name),
            Err(error) if error.is::<Missing>() => report.skip(&name, &format!("{error:#}")),
            Err(error) => report.fail(&name, &format!("{error:#}")),
        }
        report.record_time(&name, started);
    }
}

/// The section of docs/reference/clients.md that lists the parts.
pub fn section() -> String {
    let heading = "
## Ecosystem

These run only in the long tier, or with `cargo xtask test ecosystem`.

| Program | Tested | `--only` |
| --- | --- | --- |
";
    let row = |part: &Part| format!("| {} | {} | `{}` |\n", part.program, part.covers, part.name);
    heading.to_owned() + &String::from_iter(PARTS.iter().map(row))
}
