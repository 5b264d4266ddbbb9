//! The Spring Boot application in `guests/spring`.

use crate::support::broker::RestartableBroker;
use crate::support::java::{self, FAST_START};
use anyhow::Result;
use std::process::Command;
use xtask::client_setup::maven_jars;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const VERSION: &str = "4.0.10";

/// The application checks its own results.
pub fn run(workspace: &Workspace) -> Result<()> {
    let jars = maven_jars(workspace, "spring", VERSION)?;
    let class_path = java::compile(workspace, "spring", &format!("{}/*", jars.display()))?;
    let broker = RestartableBroker::start(workspace, "ecosystem/spring", &[])?;
    let endpoints = broker.endpoints();
    let mut java = Command::new("java");
    java.args(FAST_START).args(["-cp", &class_path, "Shop"]);
    java.arg("--logging.level.root=warn").args([
        format!("--spring.pulsar.client.service-url={}", endpoints.url),
        format!("--spring.pulsar.admin.service-url=http://{}", endpoints.web),
    ]);
    run_checked(&mut java, LONG_TIMEOUT).map(drop)
}
