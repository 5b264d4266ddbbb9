//! `hulse standalone`: runs broker, storage and metadata in one process, or the broker alone with
//! its state in NATS JetStream.

use crate::config::Deployment;
use crate::escape::escape;
use crate::{StandaloneArguments, config_command, ephemeral, exit, server, wipe};
use hulse_broker::{Broker, BrokerSettings, ExternalStores};
use std::error::Error;
use std::process::ExitCode;
use std::time::Instant;

/// Runs until a signal or a fatal error.
pub fn run(arguments: &StandaloneArguments) -> ExitCode {
    if arguments.ephemeral {
        return ephemeral::run(&arguments.configuration);
    }
    let started = Instant::now();
    let config = config_command::load_config(&arguments.configuration, Deployment::Standalone);
    let (settings, nats) = match server::validate(config) {
        Ok(checked) => (checked.settings, checked.nats),
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    if let Some(nats) = nats {
        if arguments.wipe_data {
            let advice = format!(
                "--wipe-data does not apply to hulse.storage; delete the stream with `nats stream \
                 rm {}`",
                nats.stream
            );
            return exit::with_error(exit::USAGE, &advice);
        }
        let addresses = escape(&nats.addresses());
        let storage = format!("data in JetStream stream {} at {addresses}", nats.stream);
        return server::run(settings, &storage, started, |settings| {
            start_on_jetstream(settings, nats)
        });
    }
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

async fn start_on_jetstream(
    settings: BrokerSettings,
    nats: hulse_jetstream::Settings,
) -> Result<Broker, Box<dyn Error + Send + Sync>> {
    let opened = hulse_jetstream::open(&nats).await?;
    let stores = ExternalStores {
        metadata: opened.metadata,
        ledgers: opened.ledgers,
        instance: opened.instance,
        is_full: opened.is_full,
        failure: opened.failure,
    };
    Ok(Broker::start_on_external(settings, stores, hulse_admin::start).await?)
}
