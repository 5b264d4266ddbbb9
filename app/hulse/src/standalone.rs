//! `hulse standalone`: runs broker, storage and metadata in one process.

use crate::config::Deployment;
use crate::escape::escape;
use crate::{StandaloneArguments, config_command, exit, server, wipe};
use hulse_broker::Broker;
use std::process::ExitCode;
use std::time::Instant;

/// Runs until a signal or a fatal error.
pub fn run(arguments: &StandaloneArguments) -> ExitCode {
    let started = Instant::now();
    let config = config_command::load_config(&arguments.configuration, Deployment::Standalone);
    let settings = match server::validate(config) {
        Ok(checked) => checked.settings,
        Err(code) => return code,
    };
    if arguments.wipe_data
        && let Err(error) = wipe::wipe(&settings.data_directory)
    {
        let directory = settings.data_directory.display();
        return exit::with_error(exit::FAILED, &format!("cannot wipe {directory}: {error}"));
    }
    let storage = format!(
        "data in {}",
        escape(&settings.data_directory.to_string_lossy())
    );
    server::run(settings, &storage, started, |settings| {
        Broker::start(settings, hulse_admin::start)
    })
}
